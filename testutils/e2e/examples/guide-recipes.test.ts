// Runs the JavaScript recipes of the guides as they stand on their pages, with the API keys that an
// application has.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import { PRESETS } from '../../../src/server/administration/label-rules/presets.ts';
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

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('root') } });
  await postAs(api, 'root', '/rules', { rules: PRESETS.audit });
  appKey = await createKey(api, 'app', ['application']);
});
afterEach(() => api.close());

const OUTAGE = { transport: () => Promise.reject(new Error('connection refused')), timeoutMs: 50 };

it('gives each action to start with a text for the viewer', async () => {
  const actions = await run('what-to-record', 'Start with these actions', {}, 'return actions');
  expect(actions).toMatchObject({ 'user.signed_in': 'signed in', 'user.removed': 'removed a member' });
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
