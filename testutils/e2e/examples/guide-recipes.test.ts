// Runs the JavaScript recipes of the guides as they stand on their pages, with the API keys that an
// application has.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import { type ClientOptions } from '../../../src/client/client.ts';
import { createClient, formatBoundCredential, quoteValue } from '../../../src/client/index-node.ts';
import { PRESETS } from '../../../src/server/administration/label-rules/presets.ts';
import { injectTransport } from '../../fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../fixtures/api-client.ts';
import { createKey } from '../../fixtures/logged-keys.ts';
import { openTestApi, type TestApi } from '../../fixtures/test-node.ts';
import { ROOT } from '../../project/sources.ts';

/** Runs the first code block after a heading. `scope` has what the code imports or assumes. */
function run(page: string, heading: string, scope: object, ending = ''): Promise<unknown> {
  const text = readFileSync(join(ROOT, `docs/guides/${page}.md`), 'utf8').split(`# ${heading}\n`)[1]!;
  const code = /```js\n(.*?)```/s.exec(text)![1]!.replace(/^ *import .*|^export /gm, '');
  const source = `(async ({ ${Object.keys(scope).join()} }) => { ${code} ${ending} })`;
  return (runInThisContext(source) as (scope: object) => Promise<unknown>)(scope);
}

let api: TestApi;
let appKey = '';
let actions: Record<string, string>;

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('root') } });
  await postAs(api, 'root', '/rules', { rules: PRESETS.audit });
  appKey = await createKey(api, 'app', ['application']);
  actions = (await run('what-to-record', 'Start with these actions', {}, 'return actions')) as typeof actions;
});
afterEach(() => api.close());

const OUTAGE = { transport: () => Promise.reject(new Error('connection refused')), timeoutMs: 50 };

describe('the check for unseen actions', () => {
  const record = (tenant: string, names: readonly string[], daysAgo = 0) => {
    const log = clientOf(api, { apiKey: appKey });
    const occurredAt = new Date(Date.now() - daysAgo * 86_400_000);
    return Promise.all(names.map((action) => log.record({ tenant, action, actor: { id: 'u' }, occurredAt })));
  };

  async function check(tenants: readonly string[], options: Partial<ClientOptions> = {}) {
    const lines: string[] = [];
    const print = (line: string) => void lines.push(line);
    const env = { QED_ENDPOINT: 'http://127.0.0.1', QED_TRUST: 'trust.txt', QED_API_KEY: appKey };
    const process = { env, argv: ['node', 'unseen.mjs', ...tenants], exitCode: undefined };
    await run('what-to-record', 'Find actions that are never recorded', {
      actions,
      process,
      quoteValue,
      console: { log: print, error: print },
      readFileSync: () => api.node.identity.signer.vkey,
      createClient: (given: ClientOptions) =>
        createClient({ ...given, transport: injectTransport(api.app), discover: false, ...options }),
    });
    return [process.exitCode, ...lines];
  }

  it('lists what no tenant has had in 30 days', async () => {
    const [old, own, ...others] = Object.keys(actions) as [string, string, ...string[]];
    await record('acme', [old], 31);
    await record('acme', [...others, 'invoice.paid'], 29);
    await record('globex', [own]);
    const unseen = (action: string) => `not seen in 30 days: ${action}`;
    expect(await check(['empty', 'acme', 'globex'])).toEqual([1, unseen(old)]);
    expect(await check([])).toEqual([2, expect.stringContaining('name at least one tenant')]);
    expect(await check(['empty'])).toEqual([1, ...Object.keys(actions).map(unseen)]);

    const tenantKey = await clientOf(api, { apiKey: 'root' }).tenantKey('acme');
    const apiKey = formatBoundCredential(await createKey(api, 'own', ['read'], 'acme'), tenantKey);
    expect(await check(['acme'], { apiKey })).toEqual([1, unseen(old), unseen(own)]);

    await record('globex', [old]);
    expect(await check(['acme', 'globex', 'empty'])).toEqual([0, 'Every action was seen.']);
  });

  it('reports neither an outage nor an unverified answer as success', async () => {
    await record('acme', Object.keys(actions));
    const unchecked = [2, expect.stringMatching(/^Could not check: /)];
    expect(await check(['acme'], OUTAGE)).toEqual(unchecked);
    expect(await check(['acme'], { trust: 'none' })).toEqual(unchecked);
    expect(await check(['acme'], { apiKey: 'revoked' })).toEqual(unchecked);
    expect(await check(['acme'])).toEqual([0, 'Every action was seen.']);
  });
});

it('records a view only with a link, and returns a link only with an event', async () => {
  const log = clientOf(api, { apiKey: appKey });
  const view = (client: object) =>
    run('customer-settings', 'Record who viewed or exported the trail', {
      log: client,
      customer: { tenant: 'acme' },
      user: { id: 'usr_81' },
    });
  const views = () => log.search('action=trail.viewed', { tenant: 'acme' }).count();
  const down = clientOf(api, { apiKey: appKey, ...OUTAGE });
  const unavailable = { kind: 'unavailable' };

  expect(await view(log)).toEqual({ link: expect.stringContaining('#token=') as string });
  // An outbox accepts the event while the log is down.
  await expect(view({ ...down, record: log.record })).rejects.toMatchObject(unavailable);
  await expect(view({ ...log, record: down.record })).rejects.toMatchObject(unavailable);
  expect(await views()).toBe(1);
});

it("records two tenants' bulk actions with the same identifier", async () => {
  const log = clientOf(api, { apiKey: appKey });
  const event = { action: 'a', actor: { id: 'u' }, targets: [{ id: 'inv_1' }] };
  for (const tenant of ['acme', 'globex']) {
    const scope = { log, given: { ...event, tenant } };
    await run('application', 'Record a bulk action', scope, `await recordBulk(log, given, 'cleanup-7')`);
    expect(await log.search('action=a', { tenant }).count()).toBe(1);
  }
});

it('advises to include the tenant if another tenant has used the idempotency key', async () => {
  const log = clientOf(api, { apiKey: appKey });
  const record = (tenant: string) =>
    log.record({ tenant, action: 'a', actor: { id: 'u' } }, { idempotencyKey: 'invoice-1002' });
  await record('acme');
  await expect(record('globex')).rejects.toMatchObject({
    code: 'key-reused',
    hint: expect.stringContaining('Include the tenant') as string,
  });
});
