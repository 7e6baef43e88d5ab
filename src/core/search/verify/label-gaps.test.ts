// The history of one object, as a token for its label reads it from a real node.
import { text as readText } from 'node:stream/consumers';
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { verifyFile, type Client } from '../../../client/index.ts';
import { type Transport } from '../../../client/transport/transport.ts';

const RULES = { rules: [{ name: 'id', pointer: '/id', type: 'value' }] };
const OLDER = 'from before the current rule "id"';
let api: TestApi;
let admin: Client;

const setRules = (rules: object = RULES) => postAs(api, 'k', '/rules', rules);
const add = (event: object | string, tenant = 'acme') => admin.add(event, { tenant });
const addBulkAction = () => add({ id: Array.from({ length: 17 }, (_, i) => i) });

async function withToken(label = 'id:0', transport = injectTransport(api.app)): Promise<Client> {
  const { token } = await admin.createViewerToken({ tenant: 'acme', label });
  return clientOf(api, { apiKey: token, allowIncomplete: false, transport });
}

async function statusOf(client: Client) {
  const search = client.search('');
  await search.count();
  return search.status;
}

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('k') } });
  admin = clientOf(api, { apiKey: 'k' });
});
afterEach(() => api.close());

it('is complete if the rule has indexed every event of the tenant', async () => {
  await setRules();
  await add({ id: Array.from({ length: 16 }, (_, i) => i) });
  await add('text', 'globex');
  const { headline, verdict } = await statusOf(await withToken());
  expect(headline).toMatch(/^1 match .*, complete by the index$/);
  expect(verdict.notChecked).not.toContain('events-before-rule');
});

it.each([
  ['a bulk action', addBulkAction],
  ['an event that is not JSON', () => add('0 was deleted')],
])('says that events may be missing after %s, also in its export', async (_name, addHidden) => {
  await setRules();
  await add({ id: 0 });
  await addHidden();
  const client = await withToken();
  const { headline, caveats, verdict } = await statusOf(client);
  expect([verdict.status, headline]).toEqual(['partial', '1 match in label "id:0" of tenant "acme"']);
  expect(caveats).toEqual(['events may be missing, such as bulk actions; the full audit trail has them']);
  const saved = await verifyFile(await readText(client.search('').save()), {}, client.trust!);
  expect([saved.verdict.status, saved.content.kind]).toEqual(['partial', 'matches']);
});

it.each([
  ['precede the rule', [() => add({ id: 0 }), setRules]],
  [
    'were logged while it was removed',
    [setRules, () => setRules({ rules: [] }), () => add({ id: 0 }), setRules],
  ],
])('says so if events of the tenant %s', async (_name, steps) => {
  for (const step of steps) await step();
  await add({ id: 0, action: 'later' });
  const { matches, caveats, verdict } = await statusOf(await withToken());
  expect([matches, verdict.status, caveats]).toEqual([1, 'partial', [expect.stringContaining(OLDER)]]);
});

it("relies on the node's word that the versions before the rule are not the tenant's", async () => {
  await add({ id: 0 }, 'globex');
  await setRules();
  await add({ id: 0 });
  const { verdict, caveats } = await statusOf(await withToken());
  expect(verdict.status).toBe('verified');
  expect(caveats).toEqual([`not checked: that the tenant has no events ${OLDER}`]);
  expect(verdict.notChecked).toContain('events-before-rule');
});

it('does not advise the token to repeat an export that cannot be complete', async () => {
  await setRules();
  await add({ id: 0 });
  await addBulkAction();
  const search = (await withToken()).search('');
  await readText(search.save());
  const { hints, completeQuery } = search.status;
  expect([hints, completeQuery]).toEqual([[expect.stringContaining('the whole tenant')], undefined]);
});

it('is complete for a label that only writers give', async () => {
  await setRules();
  await admin.add('text', { tenant: 'acme', labels: ['order:7'] });
  expect((await statusOf(await withToken('order:7'))).verified).toBe(true);
});

it('is not complete if a node proves a head instead of refusing', async () => {
  await setRules();
  await add({ id: 0 });
  await addBulkAction();
  const unrestricted: Transport = (method, url, headers, ...rest) =>
    injectTransport(api.app)(method, url, { ...headers, authorization: 'Bearer k', 'api-key': 'k' }, ...rest);
  expect((await statusOf(await withToken('id:0', unrestricted))).verdict.status).toBe('partial');
});

it('fails if the proof of absence is for another chain', async () => {
  await setRules();
  await add({ id: 0 });
  await addBulkAction();
  const swapped: Transport = (method, url, headers, body, signal) => {
    const asked = body && Buffer.from(Buffer.from(body).toString().replace('unindexed:id', 'unindexed:no'));
    return injectTransport(api.app)(
      method,
      url,
      { ...headers, authorization: 'Bearer k', 'api-key': 'k' },
      asked,
      signal,
    );
  };
  await expect(statusOf(await withToken('id:0', swapped))).rejects.toMatchObject({ kind: 'verification' });
});

it('still follows the history', async () => {
  await setRules();
  await addBulkAction();
  const { version } = await add({ id: 0 });
  const search = (await withToken()).search('', { from: 0, limit: 1 });
  const versions = [];
  for await (const match of search.follow()) versions.push(match.version);
  expect([versions, search.status.verdict.status]).toEqual([[version], 'partial']);
});
