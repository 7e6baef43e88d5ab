// The console's static files, member list and agent alerts.
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { singleKey } from '../http/auth.ts';
import { type Mirror } from '../node/publish/publishing.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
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

it('allows embedded images only in the API viewer, and no framing of it', () =>
  withTempDir(async (folder) => {
    await writeConsole(folder);
    await withApi({ console: readConsole(folder), embedOrigins: ['https://app.example'] }, async (app) => {
      const policyOf = async (url: string) =>
        String((await app.inject({ url })).headers['content-security-policy']);
      const [page, docs] = [await policyOf('/'), await policyOf('/docs')];
      expect(page).toContain("img-src 'self';");
      expect(page).toContain('frame-ancestors https://app.example;');
      expect(page).toContain("require-trusted-types-for 'script'; trusted-types search-worker");
      expect(docs).toBe(page.replace("img-src 'self'", '$& data:').replace('https://app.example', "'none'"));
    });
  }));

it('serves no console unless enabled', () =>
  withApi({}, async (app) => {
    expect((await app.inject({ url: '/' })).statusCode).toBe(404);
  }));

it('restricts members and alerts to admins, and reports failed stores', async () => {
  const about = { subject: 'node a', message: 'no response', agent: { name: 'monitor0', role: 'monitor' } };
  const alerts = [1, 2].map((time) => ({
    alert: { kind: 'outage', ...about, time, evidence: {} },
    note: '',
  }));
  const checkpoint = () => Promise.resolve(undefined);
  const mirrors: readonly Mirror[] = [
    { name: 'http://store', checkpoint, alerts: () => Promise.resolve([...alerts, 'no alert']) },
    { name: 'http://gone', checkpoint, alerts: () => Promise.reject(new Error('it is gone')) },
    { name: 'http://mirror', checkpoint },
  ];
  const access = () => ({ keys: [singleKey('secret')] });
  await withApi({ mirrors, access }, async (app) => {
    for (const url of ['/members', '/alerts']) expect((await app.inject({ url })).statusCode).toBe(401);
    const headers = { 'api-key': 'secret' };
    const { members } = (await app.inject({ url: '/members', headers })).json<{ members: unknown[] }>();
    expect(members).toMatchObject([{ nodeId: 'node0', isLeader: true, eventsBehind: 0 }]);
    const shown = (time: number) => ({ kind: 'outage', ...about, agent: { name: 'monitor0' }, time });
    expect((await app.inject({ url: '/alerts', headers })).json()).toEqual({
      stores: [
        { name: 'http://store', alerts: [shown(2), shown(1)] },
        { name: 'http://gone', alerts: [], error: 'it is gone' },
        { name: 'http://mirror', alerts: [] },
      ],
    });
  });
});

it('lists an old tampering alert despite newer and malformed alerts', async () => {
  const alerts = ['tampering', ...Array<string>(60).fill('lag')].map((kind, time) => ({
    alert: { kind, subject: 'log', message: '', agent: { name: 'auditor0' }, time },
  }));
  const stored = [...alerts, ...Array<string>(60).fill('no alert')];
  const mirrors: readonly Mirror[] = [
    { name: 'store', checkpoint: () => Promise.resolve(undefined), alerts: () => Promise.resolve(stored) },
  ];
  const access = () => ({ keys: [singleKey('secret')] });
  await withApi({ mirrors, access }, async (app) => {
    const response = await app.inject({ url: '/alerts', headers: { 'api-key': 'secret' } });
    const { stores } = response.json<{ stores: { alerts: { time: number }[] }[] }>();
    const newest = Array.from({ length: 49 }, (_, i) => 60 - i);
    expect(stores[0]!.alerts.map(({ time }) => time)).toEqual([0, ...newest]);
  });
});
