// Unread responses and unfinished bodies must not use up the memory of the real proxy.
import { readFileSync } from 'node:fs';
import { connect, type ClientHttp2Session, type OutgoingHttpHeaders } from 'node:http2';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { until } from '../../fixtures/wait-until.ts';
import { noCaddy, type Caddy } from './caddy.ts';
import { createApplicationKey, withProxiedLog } from './proxied-log.ts';

const REQUESTS = 2_000;
const STREAMS_PER_CONNECTION = 100;
const PROXY_MB_MAX = 300;
const SEARCH = '/search?q=*&limit=100';
const BROWSER = { 'accept-encoding': 'gzip, deflate, br, zstd' };

function peakMegabytes({ process }: Caddy): number {
  const status = readFileSync(`/proc/${process.pid}/status`, 'utf8');
  return Number(/VmHWM:\s+(\d+)/.exec(status)![1]) / 1024;
}

/** Runs `work` while every request has its response headers, but cannot receive its body. */
async function whileUnread(
  caddy: Caddy,
  headers: OutgoingHttpHeaders,
  work: (statuses: number[]) => Promise<void>,
): Promise<void> {
  const statuses: number[] = [];
  const sessions: ClientHttp2Session[] = [];
  try {
    // Each connection waits for the one before, so that no limit on waiting requests refuses them.
    while (statuses.length < REQUESTS) {
      const session = connect(caddy.url, {
        ca: readFileSync(caddy.caPath),
        settings: { initialWindowSize: 0 },
      });
      sessions.push(session);
      for (let i = 0; i < STREAMS_PER_CONNECTION; i++)
        session.request(headers).once('response', (response) => statuses.push(response[':status']!));
      await until('the responses begin', () => statuses.length === sessions.length * STREAMS_PER_CONNECTION);
    }
    await work(statuses);
  } finally {
    for (const session of sessions) session.destroy();
  }
}

const unmeasurable = noCaddy || (process.platform !== 'linux' && 'this is not Linux');

describeUnless(unmeasurable)('2,000 unread requests', () => {
  it.each([
    ['a stranger, for a compressed page', '/console.js', BROWSER, false],
    [
      'a stranger, for a page that the node leaves plain',
      '/console.js',
      { 'accept-encoding': 'zstd' },
      false,
    ],
    ['a viewer, for a search', SEARCH, BROWSER, true],
  ])(
    'of %s, leave the proxy small, and others are served',
    (_, path, headers, hasToken) =>
      withProxiedLog({}, async ({ caddy, admin }) => {
        async function viewerOf(tenant: string) {
          const event = () => ({ tenant, action: 'user.login', actor: { id: crypto.randomUUID() } });
          await Promise.all(Array.from({ length: 100 }, () => admin.record(event())));
          return { authorization: `Bearer ${(await admin.createViewerToken({ tenant })).token}` };
        }
        const [attacker, reader] = [await viewerOf('acme'), await viewerOf('globex')];
        await whileUnread(
          caddy,
          { ':path': path, ...headers, ...(hasToken && attacker) },
          async (statuses) => {
            expect(new Set(statuses)).toEqual(new Set([200]));
            for (const wanted of ['/console.js', SEARCH]) {
              const response = await caddy.send(wanted, { headers: { ...BROWSER, ...reader } });
              expect([response.status, response.headers['content-encoding']]).toEqual([200, 'gzip']);
            }
            expect(peakMegabytes(caddy)).toBeLessThan(PROXY_MB_MAX);
          },
        );
      }),
    180_000,
  );
});

describeUnless(unmeasurable)("a stranger's 1,000 unfinished appends of 4 MiB", () => {
  it.each([
    ['slow', 1],
    ['large', 4 * 2 ** 20 - 1],
  ])(
    'that are %s, are refused, leave the proxy small, and let the application record',
    (_, sentBytes) =>
      withProxiedLog({}, async (log) => {
        const { caddy } = log;
        const json = { 'content-type': 'application/json' };
        const headers = { ...json, 'api-key': await createApplicationKey(log) };
        const append = { ':method': 'POST', ':path': '/events/bulk', 'content-length': 4 * 2 ** 20 };
        const part = Buffer.alloc(sentBytes, ' ');
        const statuses: number[] = [];
        const sessions: ClientHttp2Session[] = [];
        try {
          while (statuses.length < REQUESTS / 2) {
            const session = connect(caddy.url, { ca: readFileSync(caddy.caPath), maxSessionMemory: 1_000 });
            sessions.push(session);
            for (let i = 0; i < STREAMS_PER_CONNECTION; i++)
              session
                .request({ ...append, ...json, 'api-key': 'made-up' })
                .once('response', (response) => statuses.push(response[':status']!))
                .on('error', () => undefined)
                .write(part);
            await until(
              'all are refused',
              () => statuses.length === sessions.length * STREAMS_PER_CONNECTION,
            );
          }
          // No body is complete, so the node has refused each without keeping it.
          expect(new Set(statuses)).toEqual(new Set([401, 429]));
          const body = JSON.stringify({ event: 'x'.repeat(2 ** 20) });
          expect((await caddy.send('/events', { method: 'POST', headers, body })).status).toBe(201);
          expect(peakMegabytes(caddy)).toBeLessThan(PROXY_MB_MAX);
        } finally {
          for (const session of sessions) session.destroy();
        }
      }),
    180_000,
  );
});
