import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { formatApiKey, KEY_RANDOM_BYTES } from '../../core/protocol/api-key.ts';
import { createNodeCheck } from './log-client.ts';

const apiKey = formatApiKey({ scopes: ['application'] }, new Uint8Array(KEY_RANDOM_BYTES));
const refused: Transport = () => Promise.reject(Object.assign(new Error('no'), { code: 'ECONNREFUSED' }));
const nodeDown: Transport = () =>
  Promise.resolve(jsonResponse(503, { code: 'unreachable', message: 'no node', hint: 'Try again.' }));

it.each([
  ['names the private address if the public one is out of reach', 'https://audit.example.org', refused, true],
  ['does not name it if the proxy responds', 'https://audit.example.org', nodeDown, false],
  ['does not name it if it is in use', 'http://node:8800', refused, false],
])('the check of the node %s', async (_, endpoint, transport, isNamed) => {
  // Each reading of this clock passes the deadline, so nothing is retried.
  let time = 0;
  const now = () => (time += 60_000);
  const check = createNodeCheck({ endpoints: [endpoint], apiKey, discover: false, transport, now });
  const remedy = 'delete QED_ENDPOINT from /etc/qed/relay.env';
  await expect(check()).rejects.toMatchObject({
    code: 'unreachable',
    hint: (isNamed ? expect : expect.not).stringContaining(remedy) as unknown,
  });
});
