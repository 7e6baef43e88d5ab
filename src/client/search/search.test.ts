// Scopes, verdicts, costs and saved files of searches on an in-memory node.
import { text as readText } from 'node:stream/consumers';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { editPages, readableText } from '../../../testutils/reference/compact.ts';
import { portableHash, verifyFile, type Client, type ClientOptions, type Match } from '../index.ts';
import { checkEvent } from './range-source.ts';
import { verifyList } from '../../protocol/proofs/list-proof.ts';

let api: TestApi;
let client: Client;
let requests = 0;

function connect(options: Partial<ClientOptions> = {}, edit?: (text: string) => string): Client {
  const inject = injectTransport(api.app);
  return clientOf(api, {
    apiKey: 'k',
    allowIncomplete: false,
    async transport(...request) {
      requests++;
      const response = await inject(...request);
      if (!edit) return response;
      return { ...response, bytes: Buffer.from(editPages(Buffer.from(response.bytes).toString(), edit)) };
    },
    ...options,
  });
}

beforeEach(async () => {
  api = await openTestApi({ storeEvents: true, now: Date.now, api: { access: administrators('k') } });
  client = connect();
});
afterEach(() => api.close());

const setRule = (...pointers: string[]) =>
  postAs(api, 'k', '/rules', {
    rules: pointers.map((pointer) => ({ name: 'actor', pointer, type: 'value' })),
  });

async function versionsOf(matches: AsyncIterable<Match>): Promise<number[]> {
  const versions = [];
  for await (const { version } of matches) versions.push(version);
  return versions;
}

it('finds events that precede a rule, follow a second one, or are too deep to index', async () => {
  await client.addBulk([{ user: 'ann' }, { user: 'bob' }]);
  await setRule('/user');
  await client.add({ user: 'ann' });
  await setRule('/user', '/name');
  await client.addBulk([{ name: 'ann' }, `{"body":${'['.repeat(70)}${']'.repeat(70)},"user":"ann"}`]);
  expect(await versionsOf(client.search('actor:ann'))).toEqual([6, 5, 3, 0]);
  expect(await versionsOf(client.search('label:qed:rules'))).toEqual([4, 2]);
  expect(await client.search('', { system: true }).count()).toBe(7);
  expect((await client.search('').countBy('actor')).values[0]).toEqual({ value: 'ann', count: 4 });
  const empty = client.search('actor=an');
  expect(await empty.count()).toBe(0);
  expect(empty.status.hints.join()).toMatch(/"\/user", "\/name".*\.actor.*actor:\*an\*/);
});

it('needs one request for an indexed page or count, and no events for its histogram by log time', async () => {
  await client.add('before the rule');
  await setRule('/user');
  await client.addBulk(Array.from({ length: 100 }, (_, i) => ({ user: i % 2 })));
  const search = client.search('actor:1', { from: 1, time: 'log' });
  const { buckets } = await search.histogram(2);
  expect([buckets.map(({ count }) => count), search.status.read]).toEqual([[50], 0]);
  await client.search('actor:0').count();
  requests = 0;
  expect(await versionsOf(client.search('actor:1', { limit: 20 }))).toHaveLength(20);
  expect([await search.count(), requests]).toEqual([50, 2]);
});

it('searches the label of a token by its rules, and counts erased events', async () => {
  const events = [{ user: 'ann' }, { user: 'ann' }, { user: 'ann' }];
  await client.addBulk(events, { tenant: 'acme', labels: [['x'], [], ['x']] });
  await setRule('/user');
  await postAs(api, 'k', '/erasures', { ranges: [[3, 3]], reason: 'r', tenant: 'acme' });
  const { token } = await client.createViewerToken({ tenant: 'acme', label: 'x' });
  const search = connect({ apiKey: token }).search('actor:ann');
  expect(await versionsOf(search)).toEqual([1]);
  expect(search.status.summary).toBe(
    '1 match in label "x" of tenant "acme" from version 0 to 5, by event time; 1 erased event could not be searched; completeness relies on the log\'s index',
  );
});

it('does not verify an empty scope under a supplied tenant key', async () => {
  await client.add('a', { tenant: 'acme' });
  expect(await client.search('b', { tenant: await client.tenantKey('acme') }).count()).toBe(0);
  expect(await client.search('a', { tenant: 'new' }).count()).toBe(0);
  const search = client.search('a', { tenant: await client.tenantKey('new') });
  await expect(search.count()).rejects.toMatchObject({ code: 'tenant-unproven' });
  expect(search.status).toMatchObject({ isScopeEmpty: true, verdict: { status: 'incomplete' } });
});

it('stops at a withheld payload', async () => {
  await client.addBulk(['a0', 'a1', 'a2']);
  const search = connect({}, (text) => text.replace(/,"event":"a1"|,"labels":\[\]/g, '')).search('a*');
  await expect(versionsOf(search)).rejects.toMatchObject({ code: 'payload-withheld' });
  expect(search.status).toMatchObject({ matches: 1, next: { to: 1 }, verdict: { status: 'incomplete' } });
});

it('follows new matches until it is cancelled', async () => {
  await client.addBulk(['a', 'b']);
  const stop = new AbortController();
  const search = client.search('a', { from: 0, signal: stop.signal });
  for await (const { version } of search.follow())
    if (version === 0) await client.addBulk(['b', 'a', 'a']);
    else stop.abort();
  expect(search.status).toMatchObject({ verified: true, matches: 2, searched: { from: 0, to: 3 } });
});

it('saves completeness only for a search that equals a label query', async () => {
  await setRule('/user');
  await client.addBulk([{ user: 'ann' }, { user: 'not shown' }, { user: 'ann' }]);
  const verify = (file: string, query?: string) => verifyFile(file, { query }, client.trust!);
  const complete = await readText(client.search('actor:ann').save());
  expect((await verify(complete, 'label:actor:ann')).content).toMatchObject({ kind: 'label', count: 2 });
  const file = await readText(client.search('ann').save());
  expect(readableText(file)).not.toContain('not shown');
  expect((await verify(file)).verdict.notChecked).toContain('completeness');
  for (const query of ['ann', 'label:actor:ann'])
    await expect(verify(file, query)).rejects.toMatchObject({ code: 'result-incomplete' });
  const [header = '', page = '', end = ''] = file.split(/(?<=\n)/);
  for (const pages of [page, page + page + end, page.replace('ann', 'eve') + end])
    await expect(verify(header + pages)).rejects.toThrow();
});

it('rejects rules and derived labels that contradict the rule history in a contiguous scan', async () => {
  await setRule('/user');
  await client.add({ user: 'ann' });
  const listed = await api.app.inject({ url: '/events?from=0', headers: { 'api-key': 'k' } });
  const { entries } = verifyList(listed.json(), { from: 0, now: Date.now() }, { log: client.trust!.log });
  const check = (version: number) => () =>
    checkEvent(portableHash, entries[version]!, { tenant: undefined, history: [] });
  expect(check(0)).toThrow('missing from their chain');
  expect(check(1)).toThrow('do not follow its rules');
});
