import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { type AddressInfo } from 'node:net';
import { WebSocket } from 'ws';
import { openRelay, relayLimits, type Relay } from './relay.ts';

let server: Server;
let relay: Relay;
let url: string;

async function open(limits: Partial<typeof relayLimits> = {}): Promise<void> {
  server = createServer();
  // Freeze the clock so that all messages fall in one rate-limit window.
  relay = openRelay(server, { ...relayLimits, ...limits }, () => 0);
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}/relay`;
}

afterEach(async () => {
  await relay.close();
  server.close();
});

const KEY = 'ab'.repeat(32);
const LIFE = 'cd'.repeat(16);

function connect(location: Record<string, string> = {}, origin?: string): WebSocket {
  const query = new URLSearchParams({ room: 'main', number: '0', key: KEY, life: LIFE, ...location });
  return new WebSocket(`${url}?${query.toString()}`, origin === undefined ? {} : { origin });
}

interface Received {
  readonly socket: WebSocket;
  readonly next: () => Promise<Buffer>;
}

/** Reads messages one after the other. */
function receive(socket: WebSocket): Received {
  const messages: Buffer[] = [];
  let wake = (): void => undefined;
  socket.on('message', (data: Buffer) => {
    messages.push(data);
    wake();
  });
  return {
    socket,
    async next() {
      while (messages.length === 0) await new Promise<void>((resolve) => (wake = resolve));
      return messages.shift()!;
    },
  };
}

const listOf = (message: Buffer) =>
  JSON.parse(message.toString()) as { own: number; present: { connection: number; number: number }[] };

it('broadcasts presence and tags relayed messages with the sender', async () => {
  await open();
  const a = receive(connect());
  expect(listOf(await a.next())).toEqual({
    own: 0,
    present: [{ connection: 0, number: 0, key: KEY, life: LIFE }],
  });
  const b = receive(connect({ number: '2' }));
  expect(listOf(await b.next())).toMatchObject({
    own: 1,
    present: [{ number: 0 }, { connection: 1, number: 2 }],
  });
  expect(listOf(await a.next()).present).toHaveLength(2);
  const elsewhere = receive(connect({ room: 'other' }));
  expect(listOf(await elsewhere.next()).present).toHaveLength(1);
  b.socket.send(Buffer.from([7, 1]));
  b.socket.send(Buffer.from([0, 42]));
  expect([...(await a.next())]).toEqual([1, 42]);
  b.socket.close();
  expect(listOf(await a.next()).present).toHaveLength(1);
});

it('rejects malformed, cross-origin and over-limit requests', async () => {
  await open({ rooms: 1, connections: 2, messageBytes: 100, messages: 3 });
  const rejection = async (socket: WebSocket): Promise<string> =>
    ((await once(socket, 'error')) as [Error])[0].message;
  for (const location of [{ number: '7' }, { room: '../x' }, { key: 'ab' }, { more: '1' }])
    expect(await rejection(connect(location))).toMatch(/400/);
  expect(await rejection(connect({}, 'http://example.org'))).toMatch(/400/);

  const to = receive(connect({}, url.replace(/^ws(.*)\/relay$/, 'http$1')));
  await to.next();
  const from = receive(connect());
  await to.next();
  expect(await rejection(connect())).toMatch(/503/);
  expect(await rejection(connect({ room: 'other' }))).toMatch(/503/);

  for (let at = 0; at < 5; at++) from.socket.send(Buffer.from([0, at]));
  for (let at = 0; at < 3; at++) expect((await to.next())[1]).toBe(at);
  from.socket.send(Buffer.alloc(101));
  const [code] = (await once(from.socket, 'close')) as [number];
  expect(code).toBe(1009);
  // The excess was dropped, so the next message is the peer's departure.
  expect(listOf(await to.next()).present).toHaveLength(1);
});
