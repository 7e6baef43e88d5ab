// Scopes, verdicts, costs and saved files of searches on an in-memory node.
import { text as readText } from 'node:stream/consumers';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import { editPages, readableText } from '../../../testutils/reference/compact.ts';
import { portableHash, verifyFile, type Client, type ClientOptions, type Match } from '../index.ts';
import { checkEvent } from '../../core/search/verify/range-source.ts';
import { verifyList } from '../../core/protocol/proofs/list-proof.ts';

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
  api = await openTestApi({ now: Date.now, api: { access: administrators('k') } });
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
  expect(empty.status.summary).toContain('; actor = /user or /name, exact');
});

it('scans a small scope for its notes, and still saves a proof of completeness', async () => {
  await setRule('/user');
  await client.addBulk([{ user: 'ann' }, { actor: 'ann' }, { user: 'bob' }]);
  const search = client.search('actor=ann');
  const note = { kind: 'shadowed', query: 'actor=ann OR .actor=ann', added: 1, isPartial: false };
  expect([await search.count(), search.status.notes]).toMatchObject([1, [note]]);
  expect(await client.search(note.query).count()).toBe(2);
  await readText(search.save());
  expect(search.status.summary).toContain('the file proves completeness');
});

it('gives lower bounds if the index skips events', async () => {
  await setRule('/user');
  await client.addBulk([{ user: 'ann', a: 'undo' }, { user: 'bob', a: 'undo', b: 1 }, { user: 'eve' }]);
  // This budget is too small for a scan.
  const search = client.search('actor=ann (do OR b=1)', { budget: 2 });
  await search.count();
  expect(search.status.notes.map(({ message }) => message)).toEqual([
    'no event of the 1 read has the field "b"',
    'at least 1 more event contains "do" inside a longer word',
  ]);
});

it('notes the events that were logged in a range but are dated outside it', async () => {
  await client.addBulk([{ time: '2020-01-01T00:00:00Z' }, {}]);
  const search = client.search('', { since: '1h' });
  const message = '1 more event was logged in this range but dated outside it';
  expect([await search.count(), search.status.notes]).toMatchObject([
    1,
    [{ message, time: 'log', added: 1 }],
  ]);
});

it('notes nothing of the other tenants that a scan passes', async () => {
  await client.add({ user: 'bob' }, { tenant: 'acme' });
  await client.add({ secret: { name: 'ann' }, user: 'joanna' }, { tenant: 'globex' });
  await postAs(api, 'k', '/rules', {
    rules: [{ name: 'name', pointer: '/secret', type: 'value' }],
    tenant: 'globex',
  });
  const search = client.search('name=ann OR ann', { tenant: 'acme' });
  await search.count();
  expect(search.status.read).toBeGreaterThan(2);
  expect(search.status.notes.map(({ message }) => message)).toEqual(['no event has the field "name"']);
  expect(JSON.stringify(search.status)).not.toContain('secret');
});

it('needs one request for an indexed page or count, and no events for its histogram by log time', async () => {
  await client.add('before the rule');
  await setRule('/user');
  await client.addBulk(Array.from({ length: 100 }, (_, i) => ({ user: i % 2 })));
  const search = client.search('actor:1', { from: 1, time: 'log', notes: false });
  const { buckets } = await search.histogram(2);
  expect([buckets.map(({ count }) => count), search.status.read]).toEqual([[50], 0]);
  await client.search('actor:0').count();
  requests = 0;
  expect(await versionsOf(client.search('actor:1', { limit: 20, notes: false }))).toHaveLength(20);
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
    '1 match in label "x" of tenant "acme" from version 0 to 5, by event time; actor = /user, exact; 1 erased event could not be searched; completeness relies on the log\'s index',
  );
});

it('does not verify an absence under a tenant key that no event confirms', async () => {
  await client.add('a', { tenant: 'acme' });
  const right = await client.tenantKey('acme');
  const wrong = { ...(await client.tenantKey('other')), name: 'acme' };
  await expect(client.membership('a', { tenant: wrong })).rejects.toMatchObject({ code: 'index-mismatch' });
  for (const [tenant, payload, status] of [
    ['new', 'a', 'verified'],
    [right, 'b', 'verified'],
    [await client.tenantKey('new'), 'a', 'partial'],
  ] as const) {
    const one = await client.membership(payload, { tenant });
    expect(one.exists).toBe(false);
    for (const { verified, verdict } of [one, await client.memberships([payload], { tenant })]) {
      expect([verified, verdict.status]).toEqual([status === 'verified', status]);
      expect(verdict.notChecked.includes('tenant-key')).toBe(status === 'partial');
    }
  }
});

it('does not verify a saved absence under a tenant key, which the file cannot confirm', async () => {
  await client.add('a', { tenant: 'acme' });
  // The operator hands out the key of a tenant without events as that of acme.
  const tenant = { ...(await client.tenantKey('other')), name: 'acme' };
  const saved = await (await client.membership('a', { tenant: 'other' })).save();
  const file = saved.replace('"tenantName":"other"', '"tenantName":"acme"');
  const { content, verdict } = await verifyFile(file, { eventDigest: digestOf('a'), tenant }, client.trust!);
  expect(content).toMatchObject({ exists: false });
  expect(verdict.status).toBe('partial');
  expect(verdict.notChecked).toContain('tenant-key');
});

it('does not verify an empty scope under a supplied tenant key', async () => {
  await client.add('a', { tenant: 'acme' });
  expect(await client.search('b', { tenant: await client.tenantKey('acme') }).count()).toBe(0);
  expect(await client.search('a', { tenant: 'new' }).count()).toBe(0);
  const search = client.search('a', { tenant: await client.tenantKey('new') });
  expect(await search.count()).toBe(0);
  expect(search.status).toMatchObject({
    isScopeEmpty: true,
    verified: false,
    verdict: { status: 'partial' },
  });
  expect(search.status.verdict.notChecked).toContain('tenant-key');
  for (const [tenant, status] of [
    ['new', 'verified'],
    [await client.tenantKey('acme'), 'verified'],
    [await client.tenantKey('new'), 'partial'],
  ] as const) {
    const found = client.findByLabel('absent', { tenant });
    for await (const event of found) expect(event).toBeUndefined();
    expect(found.verdict.status).toBe(status);
  }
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

it('follows from `since`, whatever time an event states', async () => {
  const time = '2001-01-01T00:00:00Z';
  await client.add('first');
  const stream = client.search('', { since: '1h' }).follow();
  await stream.next();
  await client.addBulk([{ time }, 'last']);
  expect((await stream.next()).value).toMatchObject({ version: 1, eventTime: Date.parse(time) });
  await stream.return();
});

it('saves completeness only for a search that equals a label query', async () => {
  await setRule('/user');
  await client.addBulk([{ user: 'ann' }, { user: 'not shown' }, { user: 'ann' }]);
  const verify = (file: string, query?: string) => verifyFile(file, { query }, client.trust!);
  const complete = await readText(client.search('actor:ann').save());
  expect((await verify(complete, 'label:actor:ann')).content).toMatchObject({ kind: 'label', count: 2 });
  const file = await readText(client.search('ann').save());
  expect(readableText(file)).not.toContain('not shown');
  expect(await verify(file)).toMatchObject({ verified: false, verdict: { status: 'partial' } });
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

describe.each(['search', 'quickSearch'] as const)('%s of an empty log', (method) => {
  it('is partial, and incomplete if the caller requires a recent snapshot', async () => {
    const search = client[method]('a');
    expect([await versionsOf(search), search.status.verdict.status]).toEqual([[], 'partial']);
    await expect(versionsOf(connect({ maxAgeMs: 1_000 })[method]('a'))).rejects.toMatchObject({
      code: 'result-incomplete',
    });
  });

  it('fails against a verified head', async () => {
    const reader = connect({
      transport: (...request) => injectTransport(api.app)(...request),
    });
    await reader.add('a');
    await api.close();
    api = await openTestApi({ api: { access: administrators('k') } });
    await expect(versionsOf(reader[method]('a'))).rejects.toMatchObject({ code: 'head-rollback' });
  });
});

it('bases no file and no erasure on the claim that the log is empty', async () => {
  await expect(readText(client.search('a').save())).rejects.toMatchObject({ code: 'log-empty' });
  await expect(client.previewErasure('alice', { allTenants: true })).rejects.toMatchObject({
    code: 'log-empty',
  });
});
