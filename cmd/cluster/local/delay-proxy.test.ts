import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { openDelayProxy } from './delay-proxy.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

const host = '127.0.0.1';
const { defer, close } = new Cleanup();
afterEach(close);

async function echoPort(): Promise<number> {
  const server = createServer({ allowHalfOpen: true }, (socket) =>
    socket.on('error', () => undefined).pipe(socket),
  );
  await once(server.listen(0, host), 'listening');
  defer(() => server.close());
  return (server.address() as AddressInfo).port;
}

async function connectThrough(target: number, delayMs: () => number): Promise<Socket> {
  const address = { host, port: await freePort() };
  defer(await openDelayProxy(address, { host, port: target }, delayMs));
  const socket = connect(address);
  defer(() => socket.destroy());
  return socket;
}

it('delays both directions', async () => {
  const socket = await connectThrough(await echoPort(), () => 20);
  const begin = performance.now();
  await once(socket.end('a'), 'data');
  // A timer can fire a millisecond early.
  expect(performance.now() - begin).toBeGreaterThan(36);
});

it('delivers more than its buffer in order while the delay changes, and then the end', async () => {
  let calls = 0;
  const socket = await connectThrough(await echoPort(), () => [30, 0, 3][calls++ % 3]!);
  const sent = Buffer.from(random.bytes(6 * 1024 * 1024));
  expect((await buffer(socket.end(sent))).equals(sent)).toBe(true);
});

it('closes the connection if the target is down', async () => {
  const socket = await connectThrough(await freePort(), () => 1);
  expect(await buffer(socket)).toHaveLength(0);
});
