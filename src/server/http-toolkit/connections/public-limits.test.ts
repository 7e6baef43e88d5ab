// The limits that keep a client of the public address from evading its rules, or holding up others.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { filler, listenPublicly, sendRaw } from '../../../../testutils/fixtures/public-listener.ts';
import { silent } from '../../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { boundPort } from '../../../core/base/address.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { parseKeyLine } from '../auth.ts';
import { createApp, type App, type HttpLimits } from '../create-server.ts';
import { createPublicStartingServer, createStartingServer } from '../starting-server.ts';
import { HEADERS_MAX } from './header-limit.ts';

const keys = ['one', 'other'].map((name) =>
  parseKeyLine([name, 'application', encodeHex(nativeDigest(name))], ''),
);
const config = { scope: 'anyone' } as const;

let app: App | undefined;
afterEach(() => app?.close());

async function open(limits: Partial<HttpLimits>, respond: (key: unknown) => unknown = () => 'ok') {
  const publicRoutes = new Set(['GET /']);
  app = await createApp({ access: () => ({ keys }), logger: silent, limits, publicRoutes });
  app.get('/', { config }, ({ headers }) => respond(headers['api-key']));
  const direct = new URL(await app.listen({ host: '127.0.0.1', port: 0 })).host;
  return { app, direct, proxied: await listenPublicly(app) };
}

const connectTo = (address: string) => connect(Number(address.split(':')[1]), '127.0.0.1');

it('accepts 200 headers, and refuses one more before any route runs', async () => {
  const respond = jest.fn(() => 'ok');
  const { direct, proxied } = await open({}, respond);
  for (const address of [direct, proxied]) {
    // The client adds Host and Connection.
    const send = (count: number) => sendRaw(address, '/', { headers: filler(count - 2) });
    expect((await send(HEADERS_MAX)).statusCode).toBe(200);
    const { statusCode, body } = await send(HEADERS_MAX + 1);
    expect([statusCode, JSON.parse(body)]).toMatchObject([431, { code: 'bad-request' }]);
  }
  expect(respond).toHaveBeenCalledTimes(2);
});

it.each([
  ['private', () => createStartingServer(undefined)],
  ['public', () => createPublicStartingServer(undefined)],
])('refuses too many headers on the %s listener of a starting node', async (_name, create) => {
  const server = create();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const sent = sendRaw(`127.0.0.1:${boundPort(server)}`, '/info', { headers: filler(1_100) });
  expect((await sent.finally(() => server.close())).statusCode).toBe(431);
});

it('counts the unread responses of both listeners against one budget', async () => {
  // The response is larger than the kernel's socket buffers.
  const large = Buffer.alloc(2 ** 25);
  const { direct, proxied } = await open({ responsesBytesMax: large.length }, () => large);
  const unread = connectTo(proxied);
  unread.write('GET / HTTP/1.1\r\nhost: localhost\r\n\r\n');
  await once(unread, 'readable');
  const { statusCode } = await sendRaw(direct, '/').finally(() => unread.destroy());
  expect(statusCode).toBe(503);
});

it('counts the connections of both listeners against one limit', async () => {
  const { direct, proxied } = await open({ connectionsMax: 4 });
  const sockets = [direct, proxied, direct, proxied, direct, proxied].map((one) => connectTo(one).resume());
  await until('two are evicted', () => sockets.filter(({ closed }) => closed).length === 2).finally(() =>
    sockets.forEach((socket) => socket.destroy()),
  );
});

it("compresses an owner's response without waiting for all those of another", async () => {
  const large = randomBytes(2 ** 20);
  const releases: (() => void)[] = [];
  const { app: own } = await open({}, (key) => {
    // The small response becomes due last, although its handler starts early.
    return new Promise((resolve) => {
      if (key === 'one') releases.unshift(() => resolve(large));
      else releases.push(() => resolve(large.subarray(0, 2_000)));
    });
  });
  const finished: string[] = [];
  const senders = [...Array<string>(12).fill('one'), 'other'];
  const responses = senders.map(async (key) => {
    const headers = { 'api-key': key, 'accept-encoding': 'gzip', 'qed-public-client': '203.0.113.1' };
    expect((await own.inject({ url: '/', headers })).headers['content-encoding']).toBe('gzip');
    finished.push(key);
  });
  await until('all responses are due', () => releases.length === senders.length);
  for (const release of releases) release();
  await Promise.all(responses);
  // In one queue, the small response would start after 11 large ones had finished.
  expect(finished.indexOf('other')).toBeLessThan(6);
});
