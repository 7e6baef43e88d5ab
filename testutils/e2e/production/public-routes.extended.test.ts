// What the public address passes, and to whom. A route that is not listed here must be private.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { reportHealth } from '../../../src/server/http-toolkit/monitoring-routes.ts';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { OPERATOR_KEY } from '../../fixtures/servers.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { withProcesses } from '../harness/processes.ts';
import { noCaddy, startCaddy, type ProxyResponse } from './caddy.ts';
import { createApplicationKey, withProxiedLog } from './proxied-log.ts';

/** The credentials that are served by each kind of route. The bound key appends and reads. */
const SERVED = {
  none: ['none', 'bogus', 'admin', 'viewer', 'bound', 'application'],
  viewer: ['viewer', 'bound', 'application'],
  key: ['bound', 'application'],
  application: ['application'],
  refused: [] as string[],
};

/** What each route needs. GET includes HEAD. */
const PUBLIC: Readonly<Record<string, keyof typeof SERVED>> = {
  'GET /': 'none',
  'GET /console.js': 'none',
  'GET /console.css': 'none',
  'GET /console.svg': 'none',
  'GET /ml-dsa.js': 'none',
  'GET /texts-de.json': 'none',
  'GET /texts-fr.json': 'none',
  'GET /texts-es.json': 'none',
  'GET /texts-ja.json': 'none',
  'GET /viewer.js': 'none',
  'GET /verifier.html': 'none',
  'GET /keep-evidence.html': 'none',
  'GET /info': 'none',
  'GET /snapshots/latest': 'none',
  'GET /snapshots/0': 'none',
  'POST /proofs/incremental': 'none',
  'GET /snapshots': 'viewer',
  'GET /snapshots/:version': 'viewer',
  'GET /archive': 'viewer',
  'GET /search': 'viewer',
  'POST /search': 'viewer',
  'GET /search/stats': 'viewer',
  'POST /search/stats': 'viewer',
  'POST /proofs/label': 'viewer',
  'POST /suggestions/labels': 'viewer',
  'POST /proofs/membership': 'key',
  'POST /proofs/membership/bulk': 'key',
  'POST /audit-events': 'key',
  'POST /events': 'key',
  'POST /events/bulk': 'key',
  'POST /events/bulk/digests': 'key',
  'POST /events/multi': 'key',
  'POST /tokens': 'key',
  'POST /retention': 'application',
  'GET /events': 'refused',
  'GET /events/:version': 'refused',
};
const EVENT = { action: 'user.login', actor: { id: 'usr_81' } };
const JSON_TYPE = { 'content-type': 'application/json' };
const ADMIN = { 'api-key': OPERATOR_KEY };
const SECRET = 'secret-of-the-monitor';
const HEALTHY = JSON.stringify(reportHealth([])[1]);
const SERVICES = ['node', 'relay', 'feed', 'backup', 'audit'];

const errorIn = (text: string) => JSON.parse(text) as { code: string; hint: string };

/** Only the node sends a content security policy. It validates a body after the credential. */
function outcomeOf({ status, headers }: ProxyResponse): string {
  if (!headers['content-security-policy']) return status === 404 ? 'private' : `proxy ${status}`;
  return [200, 201, 400, 415].includes(status) ? 'served' : String(status);
}

function expectedOutcome(route: string, who: string): string {
  const need = PUBLIC[route.replace('HEAD', 'GET')];
  if (need === undefined) return 'private';
  // Only pages and /info ignore a key that does not belong here.
  if (who === 'admin' && /snapshots|proofs/.test(route)) return '403';
  if (SERVED[need].includes(who)) return 'served';
  return who === 'none' || who === 'bogus' ? '401' : '403';
}

describeUnless(noCaddy)('the public address', () => {
  it('passes only the listed routes, before and after the first tenant', () =>
    withProxiedLog({}, async (log) => {
      const { caddy, admin, routes } = log;
      const all = [...routes, 'GET /snapshots/0'];
      expect(all).toEqual(expect.arrayContaining([...Object.keys(PUBLIC), 'GET /metrics', 'POST /join']));
      async function walk(keys: Readonly<Record<string, string | undefined>>): Promise<void> {
        for (const [who, key] of Object.entries(keys)) {
          const headers = { ...JSON_TYPE, ...(key && { authorization: `Bearer ${key}` }) };
          const found: string[] = [];
          for (const route of all) {
            const [method = '', path = ''] = route.replace(/:\w+|\*/g, '1').split(' ');
            const body = method === 'POST' ? '[]' : undefined;
            found.push(`${who} ${route}: ${outcomeOf(await caddy.send(path, { method, headers, body }))}`);
          }
          expect(found).toEqual(all.map((route) => `${who} ${route}: ${expectedOutcome(route, who)}`));
        }
      }
      for (let i = 0; i < 2; i++) await admin.record(EVENT);
      const keys = { none: undefined, bogus: 'made-up', admin: OPERATOR_KEY };
      await walk(keys);
      await walk({
        ...keys,
        viewer: (await admin.createViewerToken({ tenant: 'acme' })).token,
        bound: (await admin.createApiKey('own', { tenant: 'acme', scopes: ['append', 'read'] })).key,
        application: await createApplicationKey(log),
      });
    }));

  it('gives a stranger no history and no address, however the request is written', () =>
    withProxiedLog({}, async ({ caddy, admin }) => {
      for (let i = 0; i < 2; i++) await admin.record(EVENT);
      const disguised = `/tile/../info /tile/%2e%2e/info /tile/..%2finfo /info/../members /info%2fshards //info
        /INFO /%69nfo /info/ /info;/shards /info%3f/shards /info#/shards /info%0a /snapshots/0/../1
        /snapshots/0x1 /snapshots/%31 /members?/info ${caddy.url}/members`;
      for (const path of disguised.split(/\s+/))
        expect([path, outcomeOf(await caddy.send(path, { headers: ADMIN }))]).toEqual([path, 'private']);
      const history = `/snapshots/01 /snapshots/1?version=0 /snapshots?from=0&limit=1&limit=9
        /snapshots?%66rom=1 /snapshots/1?stale=true /search?limit=1`;
      const tricks = [
        {},
        { connection: 'qed-public-client' },
        { 'qed-public-client': '' },
        { 'api-key': '' },
      ];
      for (const path of history.split(/\s+/))
        for (const headers of tricks)
          expect([path, outcomeOf(await caddy.send(path, { headers }))]).toEqual([path, '401']);
      expect((await caddy.send('/snapshots/0?version=1')).status).toBe(400);
      expect((await caddy.send('/info')).text).not.toMatch(/127\.0\.0\.1|node0/);
      const { code, hint } = errorIn((await caddy.send('/info/shards')).text);
      expect(code).toBe('not-found');
      expect(hint).toContain('private address');
      expect(errorIn((await caddy.send('/retention?tenant=acme')).text).hint).toContain('POST /proofs/label');
    }));

  it.each(['publicAddr', 'httpAddr'] as const)(
    'refuses an admin key at %s, also behind 1,100 headers',
    (listener) =>
      withProxiedLog({}, ({ server }) =>
        withProcesses(async (processes, directory) => {
          const caddy = await startCaddy(processes, directory, { NODE_ADDR: server.addresses[listener]! });
          expect((await caddy.send('/search', { headers: ADMIN })).status).toBe(403);
          // Caddy sends headers in alphabetical order, and so these before Qed-Public-Client.
          const headers = { ...ADMIN, p: Array<string>(1_100).fill('1') };
          expect((await caddy.send('/search', { headers })).status).toBe(431);
        }),
      ),
  );

  it('compresses responses, and bounds bodies', () =>
    withProxiedLog({}, async ({ caddy, admin }) => {
      const { key } = await admin.createApiKey('own', { tenant: 'acme', scopes: ['append', 'read'] });
      const bound = { 'api-key': key };
      await admin.record({ ...EVENT, tenant: 'acme', metadata: { text: 'x'.repeat(2_000) } });
      const page = await caddy.send('/search', { headers: { ...bound, 'accept-encoding': 'gzip' } });
      expect(page.headers['content-encoding']).toBe('gzip');
      const headers = { ...bound, ...JSON_TYPE, 'transfer-encoding': 'chunked' };
      for (const [path, bytesMax] of Object.entries({ '/proofs/label': 2 ** 18, '/events/bulk': 2 ** 22 })) {
        const post = (bytes: number) =>
          caddy.send(path, { method: 'POST', headers, body: ' '.repeat(bytes) });
        expect(outcomeOf(await post(bytesMax))).toBe('served');
        const large = await post(bytesMax + 1);
        expect([outcomeOf(large), errorIn(large.text).code]).toEqual(['proxy 413', 'body-too-large']);
      }
    }));

  it('says that a write may have been accepted, unless it never reached the node', () =>
    withProcesses(async (processes, directory) => {
      const port = await freePort();
      const caddy = await startCaddy(processes, directory, { NODE_ADDR: `127.0.0.1:${port}` });
      async function codeOf(path: string): Promise<string> {
        return errorIn((await caddy.send(path, { method: 'POST', body: '{}' })).text).code;
      }
      const codes = () => Promise.all(['/audit-events', '/retention', '/search'].map(codeOf));
      expect(await codes()).toEqual(['unreachable', 'unreachable', 'unreachable']);
      const crashing = createServer((request, response) =>
        request.resume().on('end', () => response.destroy()),
      );
      await once(crashing.listen(port, '127.0.0.1'), 'listening');
      const found = await codes().finally(() => crashing.close());
      expect(found).toEqual(['outcome-unknown', 'outcome-unknown', 'server-failed']);
    }));

  it("passes nothing to the feed but the request for one feed's status", () =>
    withProcesses(async (processes, directory) => {
      const port = await freePort();
      const caddy = await startCaddy(processes, directory, { FEED_ADDR: `127.0.0.1:${port}` });
      expect((await caddy.send('/feeds/a')).text).toContain('the feed is not responding');
      const feed = createServer(({ url }, response) => response.end(url));
      await once(feed.listen(port, '127.0.0.1'), 'listening');
      try {
        for (const path of ['/feeds/a', '/feeds/_A.b-1', '/feeds/..a', '/feeds/...'])
          expect(await caddy.send(path)).toMatchObject({ status: 200, text: path });
        const others =
          '/feeds /feeds/ /feeds/. /feeds/.. /feeds/%2e%2e /feeds/a/ /feeds/../metrics /feeds?/a';
        for (const path of others.split(' '))
          expect([path, outcomeOf(await caddy.send(path))]).toEqual([path, 'private']);
        for (const method of ['HEAD', 'POST', 'DELETE'])
          expect(outcomeOf(await caddy.send('/feeds/a', { method }))).toBe('private');
      } finally {
        feed.close().closeAllConnections();
      }
    }));

  it('passes health checks with their secret, names the remedy of an outage, and logs no secret', () =>
    withProcesses(async (processes, directory) => {
      const ports = new Map<string, number>();
      for (const name of SERVICES) ports.set(name, await freePort());
      const addresses = [...ports].map(
        ([name, port]) =>
          [name === 'node' ? 'NODE_HEALTH_ADDR' : `${name.toUpperCase()}_ADDR`, `127.0.0.1:${port}`] as const,
      );
      const NODE_ADDR = `127.0.0.1:${ports.get('node')}`;
      const variables = { HEALTH_SECRET: SECRET, NODE_ADDR, ...Object.fromEntries(addresses) };
      const caddy = await startCaddy(processes, directory, variables);
      for (const [name, port] of ports) {
        const path = `/health/${SECRET}/${name}`;
        const down = await caddy.send(path);
        const { hint } = errorIn(down.text);
        expect(down.status).toBe(503);
        expect(hint).toMatch(new RegExp(`compose up -d ${name}.*systemctl restart qed-${name}`));
        expect(hint.includes('#a-dead-disk')).toBe(name === 'node');

        let status = 200;
        const service = createServer(({ url }, response) => {
          // Caddy logs the request of a response that breaks off.
          if (url === (name === 'node' ? '/health?scope=cluster' : '/health'))
            response.writeHead(status).end(status === 200 ? HEALTHY : name);
          else if (url!.startsWith('/readyz')) response.end();
          else response.write('part', () => response.destroy());
        });
        await once(service.listen(port, '127.0.0.1'), 'listening');
        try {
          for (status of [200, 503]) {
            await until('the proxy has noticed', async () => (await caddy.send(path)).status === status);
            const text = status === 200 ? HEALTHY : name;
            expect(await caddy.send(`${path}?cache=1`)).toMatchObject({ status, text });
            expect(await caddy.send(path, { method: 'HEAD' })).toMatchObject({ status });
          }
          expect((await caddy.send(path, { method: 'POST' })).status).toBe(404);
          for (const wrong of ['', '*', SECRET.toUpperCase(), SECRET.slice(1), '{env.HEALTH_SECRET}'])
            expect((await caddy.send(`/health/${wrong}/${name}`)).status).toBe(404);
          await caddy.send('/search?q=alice', { headers: ADMIN }).catch(() => undefined);
        } finally {
          service.close().closeAllConnections();
        }
      }
      const { status, text } = await caddy.send('/search?q=alice', { headers: ADMIN });
      expect([status, errorIn(text).code]).toEqual([503, 'unreachable']);
      expect(text).not.toMatch(/127\.0\.0\.1|systemctl/);
      await caddy.process.kill('SIGTERM');
      expect(caddy.process.output()).toContain('admin endpoint disabled');
      expect(caddy.process.output()).not.toMatch(new RegExp(`${SECRET}|${OPERATOR_KEY}|alice`));
    }));

  it.each([{}, { HEALTH_SECRET: '' }])('has no health URL with %j', (variables) =>
    withProcesses(async (processes, directory) => {
      const caddy = await startCaddy(processes, directory, variables);
      for (const path of ['/health', '/health/node', '/health//node', '/health/./node', '/health/x/node'])
        expect([path, outcomeOf(await caddy.send(path))]).toEqual([path, 'private']);
    }),
  );
});
