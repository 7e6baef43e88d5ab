// Everything that the guides tell an application to do works through the public address.
import { readFileSync } from 'node:fs';
import { createClient } from '../../../src/client/client.ts';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';
import { EVENT_BYTES_MAX } from '../../../src/core/protocol/limits.ts';
import { describeUnless, itUnless } from '../../fixtures/prerequisites.ts';
import { killSdkCommands, sdks } from '../harness/sdks.ts';
import { noCaddy } from './caddy.ts';
import { createApplicationKey, withProxiedLog } from './proxied-log.ts';

const DAY_MS = 86_400_000;
/** With a cold build cache, Go first compiles its standard library. */
const SDK_TIMEOUT_MS = 900_000;

describeUnless(noCaddy)("the application's key on the public address", () => {
  afterAll(killSdkCommands);

  it('records the largest event, searches and creates a link over plain HTTP', () =>
    withProxiedLog({}, async (log) => {
      const { caddy } = log;
      const authorization = `Bearer ${await createApplicationKey(log)}`;
      async function post(path: string, fields: object): Promise<unknown> {
        const headers = { authorization, 'content-type': 'application/json' };
        const body = JSON.stringify({ tenant: 'acme', ...fields });
        return JSON.parse((await caddy.send(path, { method: 'POST', headers, body })).text);
      }
      const metadata = { text: 'x'.repeat(EVENT_BYTES_MAX - 200) };
      const event = { action: 'document.shared', actor: { id: 'usr_81' }, metadata };
      expect(await post('/audit-events', event)).toHaveProperty('version');
      expect(await post('/search', { q: 'actor.id=usr_81' })).toMatchObject({ events: [{ json: event }] });
      expect(await post('/search/stats', {})).toMatchObject({ count: 1 });
      expect(await post('/tokens', { consoleUrl: caddy.url })).toHaveProperty('link');
    }));

  it('works in TypeScript, which sends no request elsewhere', () =>
    withProxiedLog({}, async (log) => {
      const { caddy, admin, vkey } = log;
      await admin.setRetention({ lifetimeMs: 90 * DAY_MS });
      const requests: string[] = [];
      const { transport: send, close } = nodeTransport({ ca: readFileSync(caddy.caPath, 'utf8') });
      const transport: Transport = async (method, url, ...rest) => {
        const response = await send(method, url, ...rest);
        requests.push(`${response.status} ${url.replace(caddy.url, '')}`);
        return response;
      };
      const apiKey = await createApplicationKey(log);
      const options = { endpoints: [caddy.url], trust: vkey, apiKey, transport };
      const client = createClient({ ...options, tenant: 'acme' });
      try {
        const record = () => client.record({ action: 'user.login', actor: { id: 'usr_81' } });
        await record();
        await Promise.all(Array.from({ length: 10 }, record));
        const largest = new Uint8Array(EVENT_BYTES_MAX).fill(0xff);
        expect(await client.add(largest)).toMatchObject({ verified: true });
        await client.addBulk([largest, 'small']);
        const digestsOnly = createClient({ ...options, sendPayloads: false, discover: false });
        await createClient({ ...options, discover: false }).add('one');
        await digestsOnly.addBulk(['a', 'b']);
        const search = client.search('actor.id=usr_81');
        const versions: number[] = [];
        for await (const { version } of search) versions.push(version);
        expect([versions.length, search.status.verdict.status]).toEqual([11, 'verified']);
        expect((await client.createViewerToken()).link).toContain(`${caddy.url}/#token=`);
        await client.setRetention({ lifetimeMs: 365 * DAY_MS });
        expect((await client.getRetention()).policy).toMatchObject({ lifetimeMs: 365 * DAY_MS });
      } finally {
        await close();
      }
      const paths = requests.map((one) => one.slice(4).split('?')[0]);
      expect(paths).toEqual(
        expect.arrayContaining(['/events', '/events/bulk', '/events/bulk/digests', '/events/multi']),
      );
      expect(requests.filter((one) => !/^20. \//.test(one))).toEqual(['404 /info/shards']);
    }));

  for (const { name, missing, test } of sdks)
    itUnless(missing ?? (process.platform !== 'linux' && 'SSL_CERT_FILE needs Linux'))(
      `works in ${name}`,
      () =>
        withProxiedLog({}, async (log) => {
          const { caddy, vkey } = log;
          const QED_APPLICATION = `${caddy.url} ${vkey} ${await createApplicationKey(log)}`;
          const output = await test({ QED_APPLICATION, SSL_CERT_FILE: caddy.caPath }, 'application key');
          expect(output).toMatch(/PASS: TestApplicationKey|Ran 1 test/);
        }),
      SDK_TIMEOUT_MS,
    );
});
