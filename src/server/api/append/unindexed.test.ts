import { readFileSync } from 'node:fs';
import { runInThisContext } from 'node:vm';
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../../testutils/fixtures/logged-keys.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { formatBoundCredential, type Client } from '../../../client/index-node.ts';
import { type Scope } from '../../http-toolkit/auth.ts';
import { PRESETS } from '../../administration/label-rules/presets.ts';

const ids = (length: number) => Array.from({ length }, (_, i) => `inv_${i}`);
const deletion = (count: number) => ({
  action: 'invoice.deleted',
  actor: { id: 'usr_1' },
  targets: ids(count).map((id) => ({ id })),
});
let api: TestApi;
/** A key of the tenant acme, and another that can only append. */
let tenantKey = '';
let writerKey = '';

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('root') } });
  const rules = [...PRESETS.audit, { name: 'tag', pointer: '/metadata/tags', type: 'value' }];
  await postAs(api, 'root', '/rules', { rules });
  const create = async (name: string, scopes: Scope[]) =>
    formatBoundCredential(
      await createKey(api, name, scopes, 'acme'),
      await clientOf(api, { apiKey: 'root' }).tenantKey('acme'),
    );
  [tenantKey, writerKey] = [await create('app', ['append', 'read']), await create('writer', ['append'])];
});
afterEach(() => api.close());

const CASES: [object, string[]][] = [
  [{ targets: deletion(16).targets }, []],
  [{ targets: deletion(17).targets }, ['targets.id']],
  [{ metadata: { tags: ids(17) } }, ['tag']],
];
const EVENTS = CASES.map(([fields]) => ({ ...deletion(1), ...fields }));
const REPORTS = CASES.map(([, names]) => names);

it('POST /audit-events names the rules that could not index the event, also for a retry', async () => {
  for (const key of ['root', writerKey])
    for (const [i, event] of EVENTS.entries()) {
      const send = async () =>
        (await postAs(api, key, '/audit-events', event, { 'idempotency-key': `k${i}` })).json<{
          version: number;
          unindexed?: string[];
        }>();
      const first = await send();
      expect([first.version, first.unindexed]).toEqual([
        api.node.reader.version,
        i === 0 ? undefined : REPORTS[i],
      ]);
      expect(await send()).toEqual(first);
    }
});

it('record names the rules of its own event, alone, in a shared receipt and for a retry', async () => {
  for (const apiKey of ['root', writerKey]) {
    const log = clientOf(api, { apiKey });
    const report = async (event: (typeof EVENTS)[number], i: number) =>
      (await log.record(event, { idempotencyKey: `k${i}` })).unindexed;
    expect(await Promise.all(EVENTS.map(report))).toEqual(REPORTS);
    for (const [i, event] of EVENTS.entries()) {
      expect(await report(event, i)).toEqual(REPORTS[i]);
      expect((await log.record(event)).unindexed).toEqual(REPORTS[i]);
    }
  }
});

it('record reports for each tenant of a shared receipt', async () => {
  const log = clientOf(api, { apiKey: 'root' });
  const results = await Promise.all([
    log.record({ ...deletion(1), tenant: 'acme' }),
    log.record({ ...deletion(17), tenant: 'globex' }),
  ]);
  expect(results.map(({ unindexed }) => unindexed)).toEqual([[], ['targets.id']]);
});

it('record names every rule if the log has no payload to parse', async () => {
  const { unindexed } = await clientOf(api, { apiKey: writerKey, sendPayloads: false }).record(deletion(1));
  expect(unindexed).toEqual(['actor.id', 'action', 'targets.id', 'onBehalfOf.id', 'date', 'tag']);
});

it('record drops a name that its receipt does not prove', async () => {
  const inject = injectTransport(api.app);
  const log = clientOf(api, {
    apiKey: writerKey,
    async transport(...request) {
      const response = await inject(...request);
      const text = Buffer.from(response.bytes).toString();
      return { ...response, bytes: Buffer.from(text.replace('"unindexed":[', '"unindexed":["action",7,')) };
    },
  });
  expect((await log.record(deletion(17))).unindexed).toEqual(['targets.id']);
});

it('adds no field to the receipt of a writer that has not asked for the report', async () => {
  const response = await postAs(api, writerKey, '/events', { json: deletion(17) });
  expect(Object.keys(response.json())).toEqual(['eventDigest', 'version', 'receipt', 'signedSnapshot']);
});

it("the guide's recipe puts a bulk action into each object's history once", async () => {
  const guide = readFileSync(
    new URL('../../../../docs/guides/application.md', import.meta.url).pathname,
    'utf8',
  );
  const source = guide.slice(guide.indexOf('async function recordBulk')).split('```')[0]!;
  const recordBulk = runInThisContext(`(${source})`) as (
    log: Client,
    event: object,
    id: string,
  ) => Promise<void>;
  const log = clientOf(api, { apiKey: tenantKey });
  for (let attempt = 0; attempt < 2; attempt++) await recordBulk(log, deletion(33), 'cleanup-7');
  for (const id of ids(33)) {
    const label = `targets.id:${id}`;
    const { token } = await log.createViewerToken({ label });
    const chains = [label, 'qed:unindexed:targets.id', 'qed:unparsed'].map((one) => ({ label: one }));
    expect((await postAs(api, token, '/proofs/label', { chains, read: 0 })).json()).toMatchObject({
      heads: [expect.anything(), null, null],
      events: [{ event: expect.stringContaining('"bulkId":"cleanup-7"') as string }],
    });
  }
});
