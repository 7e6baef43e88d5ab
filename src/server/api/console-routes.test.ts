// The console's static files, and the member list.
import { randomBytes } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { singleKey } from '../http-toolkit/auth.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { type ApiOptions } from './api.ts';
import { FILES, readConsole } from './console-routes.ts';

const PAGE = `<!doctype html>${'<p>qed'.repeat(50)}`;

async function withApi(
  api: Partial<ApiOptions>,
  work: (app: TestApi['app']) => Promise<void>,
): Promise<void> {
  const { app, close } = await openTestApi({ api });
  await work(app).finally(close);
}

/** Mimics the output of `npm run build`. */
async function writeConsole(folder: string): Promise<void> {
  await mkdir(join(folder, 'dist/web'), { recursive: true });
  for (const [, name] of FILES) await writeFile(join(folder, 'dist/web', name), PAGE);
}

it('finds the pages from any subdirectory, if they were built', () =>
  withTempDir(async (folder) => {
    expect(readConsole(folder)).toBeUndefined();
    await writeConsole(folder);
    expect(readConsole(join(folder, 'cmd/start'))?.size).toBe(FILES.length);
  }));

it('serves large files without the memory for unread responses, which anyone can fill', () => {
  const bytes = randomBytes(100_000);
  const console = new Map([['/console.js', { type: 'text/javascript', bytes, tag: '"1"' }]]);
  return withApi({ console, limits: { responsesBytesMax: 0 } }, async (app) => {
    const url = `${await app.listen({ host: '127.0.0.1', port: 0 })}/console.js`;
    for (const encoding of ['identity', 'gzip']) {
      const response = await fetch(url, { headers: { 'accept-encoding': encoding } });
      expect([response.status, response.headers.get('etag')]).toEqual([200, '"1"']);
      expect(bytes.equals(Buffer.from(await response.arrayBuffer()))).toBe(true);
    }
    const head = await fetch(url, { method: 'HEAD', headers: { 'accept-encoding': 'identity' } });
    expect(head.headers.get('content-length')).toBe('100000');
  });
});

it('serves pages with a strict policy, compression and ETags', () =>
  withTempDir(async (folder) => {
    await writeConsole(folder);
    await withApi({ console: readConsole(folder) }, async (app) => {
      const plain = await app.inject({ url: '/' });
      expect(plain.body).toBe(PAGE);
      expect(plain.headers).toMatchObject({
        'content-type': 'text/html; charset=utf-8',
        'content-security-policy': expect.stringMatching(
          /^default-src 'none'; script-src 'self'; style-src 'self';(?!.*(?:unsafe|\*|http))/,
        ) as string,
        'x-content-type-options': 'nosniff',
      });
      const zipped = await app.inject({ url: '/console.js', headers: { 'accept-encoding': 'gzip, br' } });
      expect(gunzipSync(zipped.rawPayload).toString()).toBe(PAGE);
      const again = await app.inject({
        url: '/',
        headers: { 'if-none-match': String(plain.headers['etag']) },
      });
      expect([again.statusCode, again.body]).toEqual([304, '']);
    });
  }));

it('allows embedded images only in the API viewer, and no framing of it or of the administration', () =>
  withTempDir(async (folder) => {
    await writeConsole(folder);
    await withApi({ console: readConsole(folder), embedOrigins: ['https://app.example'] }, async (app) => {
      const policyOf = async (url: string) =>
        String((await app.inject({ url })).headers['content-security-policy']);
      const page = await policyOf('/');
      const docs = await policyOf('/docs');
      expect(page).toContain("img-src 'self';");
      expect(page).toContain('frame-ancestors https://app.example;');
      expect(page).toContain("require-trusted-types-for 'script'; trusted-types search-worker");
      expect(await policyOf('/admin')).toBe(page.replace('https://app.example', "'none'"));
      expect(docs).toBe(page.replace("img-src 'self'", '$& data:').replace('https://app.example', "'none'"));
    });
  }));

it('serves no console unless enabled', () =>
  withApi({}, async (app) => {
    expect((await app.inject({ url: '/' })).statusCode).toBe(404);
  }));

it('restricts members to admins', async () => {
  const access = () => ({ keys: [singleKey('secret')] });
  await withApi({ access }, async (app) => {
    expect((await app.inject({ url: '/members' })).statusCode).toBe(401);
    const headers = { 'api-key': 'secret' };
    const { members } = (await app.inject({ url: '/members', headers })).json<{ members: unknown[] }>();
    expect(members).toMatchObject([{ nodeId: 'node0', isLeader: true, eventsBehind: 0 }]);
  });
});
