import pino from 'pino';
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
