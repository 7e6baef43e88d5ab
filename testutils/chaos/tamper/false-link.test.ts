// A log that holds its key hides an event: the next event of the chain links past it. Every proof
// is valid, so only a scan by version finds the event, and every other result must name the index.
import { text as readText } from 'node:stream/consumers';
import { verifyFile, type Client, type Match, type SearchOptions } from '../../../src/client/index.ts';
import { formatBoundCredential } from '../../../src/core/verify/live/bound-credential.ts';
import { decodeHeader, encodeHeader } from '../../../src/core/protocol/header.ts';
import { headerRunOf, LabelIndex } from '../../../src/server/state/chains/label-index.ts';
import { ENTRY_BYTES } from '../../../src/core/trees/history/entry.ts';
import { administrators, clientOf, postAs } from '../../fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../fixtures/test-node.ts';

const HIDDEN = 'mallory steals';

const ASSIGN = Object.getOwnPropertyDescriptor(LabelIndex.prototype, 'assign')!;
const restoreIndex = () => Object.defineProperty(LabelIndex.prototype, 'assign', ASSIGN);

let api: TestApi;
let client: Client;

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('k') } });
  client = clientOf(api, { apiKey: 'k' });
});
afterEach(() => {
  restoreIndex();
  return api.close();
});

/** Appends `HIDDEN` between two events, but indexes it in another tenant's chain. */
async function hideEvent(tenant?: string): Promise<void> {
  const options = { labels: ['door'], ...(tenant && { tenant }) };
  await client.add('alice logs in', options);
  LabelIndex.prototype.assign = function (this: LabelIndex, run, first) {
    restoreIndex();
    const header = decodeHeader(run.bytes.slice(0, run.ends[0]))!;
    const bytes = encodeHeader({ ...header, tenantId: header.tenantId.map((byte) => ~byte), given: [] });
    return this.assign(headerRunOf([bytes], new Uint8Array(ENTRY_BYTES)), first);
  };
  await client.add(HIDDEN, options);
  await client.add('carol logs in', options);
}

async function textsOf(matches: AsyncIterable<Pick<Match, 'text'>>): Promise<(string | undefined)[]> {
  const texts = [];
  for await (const { text } of matches) texts.push(text);
  return texts;
}

it.each<[string, string | undefined, SearchOptions]>([
  ['a log without tenants', undefined, {}],
  ['all tenants', 'acme', { allTenants: true }],
  ['a named tenant', 'acme', { tenant: 'acme' }],
  ['the default tenant', undefined, { tenant: null }],
])('a scan finds an event behind a false link in %s', async (_, tenant, options) => {
  await hideEvent(tenant);
  if ('tenant' in options) await client.add('mallory visits', { tenant: 'other' });
  const { version: last } = (await client.snapshot()).snapshot;
  const search = client.search('mallory', options);
  expect(await textsOf(search)).toEqual([HIDDEN]);
  expect(search.status.verified).toBe(true);
  expect(search.status.verdict.reliesOnIndex).toBeUndefined();
  expect(search.status.summary).not.toContain('index');
  expect(await search.count()).toBe(1);
  expect(await textsOf(client.search('mallory', { ...options, strict: true }))).toEqual([HIDDEN]);
  expect(await textsOf(client.search('', options))).toContain(HIDDEN);
  expect(await textsOf(client.search('mallory', { ...options, from: 0, to: last }).follow())).toContain(
    HIDDEN,
  );
  const { content } = await verifyFile(await readText(search.save()), {}, client.trust!);
  expect(content).toMatchObject({ events: [{ text: HIDDEN }] });
});

it('a result that misses the event says that it relies on the index', async () => {
  await hideEvent('acme');
  const bound = clientOf(api, { apiKey: formatBoundCredential('k', await client.tenantKey('acme')) });
  const { token } = await client.createViewerToken({ tenant: 'acme' });
  const labelled = client.search('label:door', { tenant: 'acme' });
  const searches = [
    labelled,
    client.search('', { tenant: 'acme', limit: 10 }),
    bound.search('mallory'),
    clientOf(api, { apiKey: token }).search('mallory'),
  ];
  for (const search of searches) {
    expect(await textsOf(search)).not.toContain(HIDDEN);
    expect(search.status.summary).toMatch(/; completeness relies on the log's index$/);
  }
  const counted = client.search('', { tenant: 'acme' });
  expect(await counted.count()).toBe(2);
  const found = bound.findByLabel('door');
  expect(await textsOf(found)).not.toContain(HIDDEN);
  const saved = await verifyFile(await readText(labelled.save()), {}, client.trust!);
  expect(labelled.status.summary).toMatch(/the file proves completeness, which relies on the log's index$/);
  for (const { verdict } of [...searches.map(({ status }) => status), counted.status, found, saved]) {
    expect(verdict).toMatchObject({ status: 'verified', reliesOnIndex: 'completeness' });
    expect(verdict.notChecked).toContain('log-index');
  }
});

it('a scan for a field relies on the chain of rules, unless it reads the whole log', async () => {
  await client.addBulk([{ user: 'ann' }, { user: 'bob' }]);
  await postAs(api, 'k', '/rules', { rules: [{ name: 'other', pointer: '/other', type: 'value' }] });
  const relianceOf = async (query: string, from: number) => {
    const search = client.search(query, { from });
    await textsOf(search);
    return search.status.verdict.reliesOnIndex;
  };
  expect(await relianceOf('user:b*', 0)).toBeUndefined();
  expect(await relianceOf('user:b*', 1)).toBe('completeness');
  expect(await relianceOf('.user:b*', 1)).toBeUndefined();
});

it('absence and the first version rely on the hyper tree, also in a saved proof', async () => {
  await client.add('a');
  for (const [event, claim] of [
    ['a', 'the first version'],
    ['b', 'absence'],
  ] as const) {
    const found = await client.membership(event);
    const saved = await verifyFile(await found.save(), {}, client.trust!);
    for (const { verdict } of [found, saved, await client.memberships([event])])
      expect(verdict.reliesOnIndex).toBe(claim);
  }
});
