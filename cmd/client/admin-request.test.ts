import { type Transport } from '../../src/client/transport/transport.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { memberCommand } from '../member/member.ts';

const respond = (status: number, json: object): ReturnType<Transport> =>
  Promise.resolve({
    status,
    headers: { 'content-type': 'application/json' },
    bytes: Buffer.from(JSON.stringify(json)),
  });
const fail = (code: string) => () => Promise.reject(Object.assign(new Error(code), { code }));
const reject = (code: string) => () => respond(503, { code, message: code });
const hang = () => new Promise<never>(() => undefined);
const succeed = () => respond(200, { leaderId: 'b' });

it.each([
  ['hangs', hang, hang, ['b'], 0],
  ['is down', fail('ECONNREFUSED'), fail('ECONNREFUSED'), ['b'], 0],
  ['has no leader', succeed, reject('no-leader'), ['a', 'b'], 0],
  ['loses the response', succeed, fail('ECONNRESET'), ['a'], 2],
  ['does not know the outcome', succeed, reject('outcome-unknown'), ['a'], 2],
])('applies a change at most once if the first node %s', async (_name, read, write, expected, code) => {
  const sentTo: string[] = [];
  const transport: Transport = (method, url) => {
    const { hostname } = new URL(url);
    if (method === 'POST') sentTo.push(hostname);
    if (hostname === 'b') return succeed();
    return method === 'POST' ? write() : read();
  };
  const args = 'member transfer-leadership --mgmt-endpoint a:1,b:1 --timeout 2'.split(' ');
  const { exitCode, err } = await runCommand(memberCommand, args, { network: { transport } });
  expect([sentTo, exitCode, err.includes('(outcome-unknown)')]).toEqual([expected, code, code === 2]);
});
