// What the erasure of a whole tenant says about the permanent events that name it.
import { KIND } from '../../src/core/protocol/entry-kinds.ts';
import { retentionEvent } from '../../src/core/protocol/system-events/retention.ts';
import { randomSeed } from '../../src/server/state/request.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import { runQed, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';

const tenant = 't_5c1e0b7a94d3f268e07b1ac45d92f3e6';
const staying = 't_b82f6d0c31a7e594c6f2083db17e4a95';
const NOT_NAMED = 'has logged its name.';
const HOUR = 3_600_000;

describe('the report of permanent events', () => {
  type Erase = (flags: string, apiKey?: string) => Promise<RunResult>;

  function withTenant(work: (api: TestApi, erase: Erase) => Promise<void>, now = Date.now) {
    return withApi({ now, api: { access: administrators('admin') } }, async (api) => {
      const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
      const command = `erase -e ${url} --trust ${api.node.identity.signer.vkey} --tenant ${tenant}`;
      await clientOf(api, { apiKey: 'admin' }).addBulk(['ann', 'bob'], { tenant });
      await work(api, (flags, apiKey = 'admin') => runQed(`${command} -k ${apiKey} ${flags}`.split(' ')));
    });
  }

  it('lists exactly the events that contain the name', () =>
    withTenant(async (api, erase) => {
      for (const [at, owner] of [undefined, staying, tenant].entries()) {
        await postAs(api, 'admin', '/keys', { name: `key${at}`, scopes: ['read'], tenant: owner });
        await postAs(api, 'admin', '/retention', { lifetimeMs: 100 * HOUR, tenant: owner });
        await postAs(api, 'admin', '/rules', { rules: [], tenant: owner });
      }
      await postAs(api, 'admin', '/keys/key2/revoke', {});
      await postAs(api, 'admin', '/keys', { name: `${tenant}-feed`, scopes: ['read'] });
      expect((await erase(`--query ann --reason ${tenant} --yes`)).out).not.toContain('name');
      const report = [
        'Permanent events name this tenant, so its indexed values stay searchable:',
        '  version 9: API key key2 (revoked)',
        '  version 11: label rules',
        `  version 13: API key ${tenant}-feed (not revoked)`,
        '  version 14: reason of an erasure\n',
      ].join('\n');
      for (const flags of ['--dry-run', '--quick --yes', '--yes']) {
        const { out, exitCode } = await erase(`--query * --reason r ${flags}`);
        expect([out.slice(-report.length), exitCode]).toEqual([report, 0]);
      }
      const events = [];
      for await (const { version, text } of clientOf(api, { apiKey: 'admin' }).list({ allTenants: true }))
        if (text?.includes(tenant)) events.push({ version });
      expect(JSON.parse((await erase('--query * --reason r --json')).out)).toMatchObject({
        tenantMentions: { events, unread: [] },
      });
    }));

  it('lists a policy that an earlier build has logged with the name', () =>
    withTenant(async (api, erase) => {
      const named = { hold: false, lifetimeMs: 0, minimumAgeMs: 0, tenant, salt: randomSeed() };
      await api.node.writer.addSystemEvent(retentionEvent, named, 'admin', tenant);
      await postAs(api, 'admin', '/retention', { lifetimeMs: HOUR, tenant });
      const { out } = await erase('--query * --reason r --dry-run');
      expect(out).toMatch(/stay searchable:\n {2}version 3: retention policy\n$/);
      const { history } = await clientOf(api, { apiKey: 'admin' }).getRetention({ tenant });
      expect(history).toMatchObject([
        { tenant, lifetimeMs: 0 },
        { tenant, lifetimeMs: HOUR },
      ]);
    }));

  it('says that a bound API key cannot check the API keys', () =>
    withTenant(async (api, erase) => {
      const key = await createBoundKey(api, tenant, ['read', 'erase']);
      const { out, exitCode } = await erase('--query * --reason r --yes', key);
      expect(out).toMatch(/may name this tenant:\n {2}not checked: API key: .*\n$/);
      expect(exitCode).toBe(0);
    }));

  it('refuses the name as a reason, and reports what was logged after the preview', () =>
    withTenant(async (api, erase) => {
      expect((await erase(`--query * --reason ${tenant} --dry-run`)).err).toContain('name of the tenant');
      const preview = await clientOf(api, { apiKey: 'admin' }).previewErasure('*', { tenant });
      expect(preview.tenantMentions).toEqual({ events: [], unread: [] });
      await expect(preview.run({ reason: `${tenant} left` })).rejects.toThrow('name of the tenant');
      await postAs(api, 'admin', '/rules', { rules: [], tenant });
      expect((await preview.run({ reason: 'r' })).tenantMentions?.events).toEqual([
        { version: 3, type: 'rules' },
      ]);
    }));

  it('fails if the node hides an API key', () =>
    withTenant(async (api) => {
      await createBoundKey(api, tenant, ['read']);
      const inject = injectTransport(api.app);
      let isHiding = false;
      const transport: typeof inject = (method, url, headers, body, ...rest) => {
        const sent =
          isHiding && body
            ? Buffer.from(
                Buffer.from(body).toString().replace(`"kind":${KIND.credential}`, `"kind":${KIND.access}`),
              )
            : body;
        return inject(method, url, headers, sent, ...rest);
      };
      const client = clientOf(api, { apiKey: 'admin', transport, allowIncomplete: true });
      const preview = await client.previewErasure('*', { tenant });
      isHiding = true;
      await expect(client.previewErasure('*', { tenant })).rejects.toMatchObject({ kind: 'verification' });
      expect(await preview.run({ reason: 'r' })).toMatchObject({
        erased: 2,
        verified: false,
        verdict: { status: 'failed' },
        tenantMentions: undefined,
      });
    }));

  it("is empty under the log's own minimum age, which spares only the young events", () => {
    let lagMs = 2 * HOUR;
    return withTenant(
      async (api, erase) => {
        await postAs(api, 'admin', '/retention', { minimumAgeMs: HOUR });
        lagMs = 0;
        await clientOf(api, { apiKey: 'admin' }).add('young', { tenant });
        const { out, exitCode } = await erase('--query * --reason r --yes');
        expect(out).toMatch(/Erased 2 payloads.*1 payload not erased: minimum age/s);
        expect(out).toContain(NOT_NAMED);
        expect(exitCode).toBe(2);
      },
      () => Date.now() - lagMs,
    );
  });
});
