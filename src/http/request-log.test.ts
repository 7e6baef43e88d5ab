import pino from 'pino';
import { administrators, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';

async function logOf(logsRequests: boolean) {
  const lines: { msg: string }[] = [];
  const ids: (string | null)[] = [];
  const logger = pino(
    { level: 'error' },
    { write: (line) => lines.push(JSON.parse(line) as { msg: string }) },
  );
  await withTestServer(
    async ({ url }) => {
      for (const [path, key] of [
        ['/events', API_KEY],
        ['/keys/secret/revoke?q=secret', 'secret'],
        ['/secret', 'secret'],
      ] as const) {
        const headers = { 'api-key': key, 'content-type': 'application/json', 'x-request-id': 'secret' };
        const response = await fetch(url + path, { method: 'POST', headers, body: '{"event":"secret"}' });
        await response.text();
        ids.push(response.headers.get('x-request-id'));
      }
    },
    { logger, logsRequests },
  );
  return { ids, lines: lines.filter(({ msg }) => msg === 'request') };
}

it('logs who called which route, and nothing that the client chose', async () => {
  const { ids, lines } = await logOf(true);
  expect(new Set(ids).size).toBe(3);
  expect(lines).toMatchObject([
    { requestId: ids[0], credential: 'local:default', address: '127.0.0.1', route: '/events', status: 201 },
    { requestId: ids[1], credential: null, method: 'POST', route: '/keys/:name/revoke', status: 401 },
    { requestId: ids[2], route: null, status: 404 },
  ]);
  expect(JSON.stringify(lines)).not.toMatch(RegExp(`secret|${API_KEY}`));
});

it('logs no request by default', async () => expect((await logOf(false)).lines).toEqual([]));

it('names an expired, rotated or revoked key, so that its remaining users can be found', () => {
  const lines: { status?: number; credential?: string }[] = [];
  const logger = pino({}, { write: (line) => lines.push(JSON.parse(line) as object) });
  let now = Date.now();
  const options = { now: () => now, api: { access: administrators('root'), logger, logsRequests: true } };
  return withApi(options, async (api) => {
    const names = ['expired', 'rotated', 'revoked'];
    const keys: string[] = [];
    for (const name of names) {
      const created = await postAs(api, 'root', '/keys', {
        name,
        scopes: ['append'],
        expiresAt: now + 1_000,
      });
      keys.push(created.json<{ key: string }>().key);
    }
    await postAs(api, 'root', '/keys/rotated/rotate', {});
    await postAs(api, 'root', '/keys/revoked/revoke', {});
    now += 1_000;
    for (const key of keys) await postAs(api, key, '/events', { event: 'a' });
    await new Promise(setImmediate);
    expect(lines.filter(({ status }) => status === 401).map(({ credential }) => credential)).toEqual(names);
  });
});
