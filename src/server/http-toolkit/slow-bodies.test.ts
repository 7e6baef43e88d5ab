// Slow, unfinished or fragmented bodies hold only the memory of the bytes that have arrived.
import { once } from 'node:events';
import net from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { pino } from 'pino';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { divideMemory, MEMORY_MIN, MIB } from '../../core/base/memory/budget.ts';
import { singleKey } from './auth.ts';
import { createApp } from './create-server.ts';

const { bodies, unauthenticatedBodies } = divideMemory(MEMORY_MIN);
const LARGEST = 16 * MIB;

/** A key that starts with `tenant` is bound to the tenant of that name, as is `TENANT/token`. */
async function serve() {
  const resolve = (name: string) => ({
    name,
    scopes: ['append' as const],
    tenant: name.startsWith('tenant') ? name.split('/')[0] : undefined,
    isToken: name.endsWith('/token'),
  });
  const app = await createApp({
    access: () => ({ keys: [singleKey('root')], resolve }),
    logger: pino({ enabled: false }),
    limits: { bodiesBytesMax: bodies, unauthenticatedBytesMax: unauthenticatedBodies },
  });
  const seen = { requests: 0, chunks: 0, bytes: 0 };
  app.addHook('preParsing', (_request, _reply, body, done) => {
    seen.requests++;
    body.on('data', ({ length }: Buffer) => {
      seen.chunks++;
      seen.bytes += length;
    });
    done(null, body);
  });
  // The requests of `tenant-slow` are answered only when the test releases them.
  const unanswered: (() => void)[] = [];
  app.post('/append', { config: { scope: 'append' }, bodyLimit: LARGEST }, async ({ credential }) => {
    if (credential.name === 'tenant-slow') await new Promise<void>((answer) => unanswered.push(answer));
    return 'ok';
  });
  app.post('/echo', { config: { scope: 'anyone' } }, ({ body }) => body);
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  const sockets: net.Socket[] = [];
  const type = 'application/octet-stream';
  return {
    seen,
    unanswered,
    open(key: string | undefined, header: string, body: string | Buffer = '') {
      const socket = net.connect(Number(new URL(url).port), '127.0.0.1').on('error', () => undefined);
      const start = key ? `POST /append HTTP/1.1\r\napi-key: ${key}` : 'POST /echo HTTP/1.1';
      socket.write(`${start}\r\nhost: localhost\r\ncontent-type: ${type}\r\n${header}\r\n\r\n`);
      socket.write(body);
      sockets.push(socket);
      return socket;
    },
    async post(key: string | undefined, bytes: number): Promise<number> {
      const headers = { 'content-type': type, ...(key ? { 'api-key': key } : {}) };
      const payload = Buffer.alloc(bytes);
      return (await app.inject({ method: 'POST', url: key ? '/append' : '/echo', headers, payload }))
        .statusCode;
    },
    async close() {
      for (const answer of unanswered) answer();
      for (const socket of sockets) socket.destroy();
      await app.close();
    },
  };
}

let server: Awaited<ReturnType<typeof serve>>;
beforeEach(async () => void (server = await serve()));
afterEach(() => server.close());

const CHUNKED = 'transfer-encoding: chunked';
const responseOf = async (socket: net.Socket) => String((await once(socket, 'data'))[0]);

it('joins small chunks in order', async () => {
  const parts = Array.from({ length: 900 }, (_, i) => (i === 700 ? 'x'.repeat(5_000) : `${i},,,,`));
  const body = parts.map((part) => `${part.length.toString(16)}\r\n${part}\r\n`).join('');
  const socket = server.open(undefined, `connection: close\r\n${CHUNKED}`, `${body}0\r\n\r\n`);
  expect((await socket.toArray()).join('').split('\r\n\r\n')[1]).toBe(parts.join(''));
  expect(server.seen.chunks).toBeLessThan(12);
});

it('joins the bytes of a short body that arrive one by one', async () => {
  const socket = server.open(undefined, 'content-length: 50').setNoDelay();
  await until('the request has arrived', () => server.seen.requests === 1);
  for (let i = 0; i < 50; i++) {
    socket.write('x');
    await setImmediate();
    await setImmediate();
  }
  expect(await responseOf(socket)).toMatch(/^HTTP\/1.1 200/);
  expect(server.seen.chunks).toBeLessThan(12);
});

it('never passes on a burst of 1-byte chunks one by one', async () => {
  const socket = server.open(undefined, CHUNKED, `${'1\r\n \r\n'.repeat(3_000)}0\r\n\r\n`).resume();
  await until('it is disconnected or read', () => socket.destroyed || server.seen.bytes === 3_000);
  expect(server.seen.chunks).toBeLessThan(12);
});

it('disconnects a client that sends thousands of 1-byte chunks', async () => {
  const socket = server.open(undefined, CHUNKED).setNoDelay().resume();
  await until('the request has arrived', () => server.seen.requests === 1);
  // Send one chunk at a time, because the parser of Node 26 itself joins the chunks that arrive
  // together.
  for (let i = 0; i < 10_000 && !socket.destroyed; i++) {
    socket.write('1\r\n \r\n');
    await setImmediate();
    await setImmediate();
  }
  expect(socket.destroyed).toBe(true);
  expect(server.seen.bytes).toBeLessThan(3_000);
});

it.each([
  ['tenant-a', 2 * MIB, 3],
  ['unbound', 3 * MIB, 6],
  [undefined, 64 * 1024, 48],
])('holds nothing for the headers of %s', async (key, bytes, count) => {
  for (let i = 0; i < count; i++) server.open(key, `content-length: ${bytes}`);
  await until('all have arrived', () => server.seen.requests === count);
  expect(await server.post(key, key ? LARGEST : bytes)).toBe(200);
});

it.each(['tenant-a', 'unbound'])('leaves others the largest body while %s stalls', async (key) => {
  server.open(key, `content-length: ${LARGEST}`, Buffer.alloc(LARGEST - 1));
  await until('it has arrived', () => server.seen.bytes > LARGEST - 8_192);
  expect([await server.post(key, MIB), await server.post('tenant-b', LARGEST)]).toEqual([503, 200]);
});

it('lets a largest body wait for the appends of another tenant, even if it sends more at once', async () => {
  const first = server.post('tenant-slow', LARGEST);
  await until('it is being appended', () => server.unanswered.length === 1);
  const waiting = server.post('tenant-b', LARGEST);
  await until('the other body has begun', () => server.seen.requests === 2);
  expect(await server.post('tenant-c', MIB)).toBe(200);
  server.unanswered[0]!();
  expect(await first).toBe(200);
  void server.post('tenant-slow', LARGEST);
  expect(await waiting).toBe(200);
});

it('completes a slow largest body after those of another tenant have passed it', async () => {
  const slow = server.open('tenant-a', `content-length: ${LARGEST}`, Buffer.alloc(LARGEST - 1));
  await until('it has arrived', () => server.seen.bytes > LARGEST - 8_192);
  expect([await server.post('tenant-b', LARGEST), await server.post('tenant-c', LARGEST)]).toEqual([
    200, 200,
  ]);
  slow.write('x');
  expect(await responseOf(slow)).toMatch(/^HTTP\/1.1 200/);
});

it.each(['tenant-a', 'unbound'])('completes one of the concurrent largest bodies of %s', async (key) => {
  const sockets = [0, 1, 2].map(() => server.open(key, `content-length: ${LARGEST}`));
  const responses = sockets.map(responseOf);
  await until('all have arrived', () => server.seen.requests === 3);
  const body = Buffer.alloc(LARGEST);
  // Many clients read the response only after they have sent everything.
  const errors = await Promise.all(sockets.map((one) => new Promise((done) => one.write(body, done))));
  expect(errors.filter(Boolean)).toEqual([]);
  const statuses = (await Promise.all(responses)).map((text) => text.split(' ')[1]);
  expect(new Set(statuses)).toEqual(new Set(['200', '503']));
});

it.each([
  ['tenant-a', [LARGEST]],
  ['unbound', [LARGEST, Math.floor(0.8 * bodies) - LARGEST]],
])('accepts a small body of %s while its large ones use its whole share', async (key, sizes) => {
  for (const size of sizes) server.open(key, `content-length: ${size}`, Buffer.alloc(size - 1));
  await until('they have arrived', () => server.seen.bytes > sizes.reduce((a, b) => a + b) - 16_384);
  expect([await server.post(key, 70_000), await server.post(key, 60_000)]).toEqual([503, 200]);
});

it('accepts the appends of a tenant while its viewer token stalls many small bodies', async () => {
  const size = 64 * 1024;
  const count = 100;
  const sockets = Array.from({ length: count }, () =>
    server.open('tenant-a/token', `content-length: ${size}`, Buffer.alloc(size - 1)),
  );
  await Promise.any(sockets.map(responseOf));
  await until(
    'the token has used up its share',
    async () => (await server.post('tenant-a/token', size)) === 503,
  );
  expect([await server.post('tenant-a', size), await server.post('tenant-a', 4 * MIB)]).toEqual([200, 200]);
});
