// Quick searches on an in-memory node: their verdict, their scope, and what a node cannot forge.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../../../testutils/fakes/log-transport.ts';
import { administrators, clientOf, postAs } from '../../../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../../../testutils/fixtures/bound-key.ts';
import { refusalOf } from '../../../../testutils/fixtures/refusal.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { LANGUAGE_VERSION, NOTHING_UNSEARCHED, SEARCH_PATH } from '../../../core/search/wire.ts';
import { type Client, type ClientOptions, type Match, type QuickSearchOptions } from '../../index.ts';

type Body = Record<string, unknown>;

interface Proxy extends Partial<ClientOptions> {
  /** Changes what the node is asked, so its response is genuine but for another request. */
  readonly asked?: Body;
  /** Replaces members of the response. */
  readonly answered?: Body;
  /** Runs before each search request. */
  readonly before?: () => Promise<unknown>;
}

/** Fails a test whose client would request pages forever. */
const REQUESTS_MAX = 30;

let api: TestApi;
let client: Client;
let requests: number;

function connect({ asked, answered, before, ...options }: Proxy = {}): Client {
  const inject = injectTransport(api.app);
  const merge = (bytes: Uint8Array, members?: Body) =>
    Buffer.from(JSON.stringify({ ...(JSON.parse(Buffer.from(bytes).toString()) as Body), ...members }));
  return clientOf(api, {
    apiKey: 'k',
    allowIncomplete: false,
    async transport(method, url, headers, body, signal) {
      if (!url.includes(SEARCH_PATH)) return inject(method, url, headers, body, signal);
      if (++requests > REQUESTS_MAX)
        return jsonResponse(403, { code: 'forbidden', message: 'endless search' });
      await before?.();
      const { bytes, ...response } = await inject(method, url, headers, merge(body!, asked), signal);
      return { ...response, bytes: merge(bytes, answered) };
    },
    ...options,
  });
}

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('k', 'admin', 'root') } });
  client = connect();
  requests = 0;
});
afterEach(() => api.close());

async function versionsOf(matches: AsyncIterable<Match>): Promise<number[]> {
  const versions = [];
  for await (const { version } of matches) versions.push(version);
  return versions;
}

const addDated = () =>
  client.addBulk(
    [3, 1, 2, 2, 5].map((day, i) => ({ time: `2020-01-0${day}T00:00:00Z`, user: i % 2 ? 'bob' : 'ann', i })),
  );
const erase = (version: number) =>
  postAs(api, 'k', '/erasures', { ranges: [[version, version]], reason: 'r' });

it('verifies each match, but is never verified as a whole', async () => {
  await client.addBulk(['Failed password', 'accepted', { message: 'failed PASSWORD' }, 'password failed']);
  const search = client.quickSearch('"failed password"');
  expect(search.status.verdict.status).toBe('incomplete');
  expect(await versionsOf(search)).toEqual([2, 0]);
  expect(search.status).toMatchObject({
    verified: false,
    verdict: { status: 'partial' },
    strategy: 'node',
    searched: { from: 0, to: 3 },
    cursor: undefined,
    summary: '2 matches in the log are authentic; others may be missing',
  });
  const untrusted = connect({ trust: 'none' }).quickSearch('accepted');
  expect([await versionsOf(untrusted), untrusted.status.verdict.status]).toEqual([[1], 'incomplete']);
  expect(untrusted.status.summary).not.toContain('authentic');
});

it('returns statistics', async () => {
  await addDated();
  const search = client.quickSearch('NOT i=1', { limit: 1 });
  expect(await search.stats({ by: ['user', 'absent'], top: 1, buckets: 9 })).toMatchObject({
    count: 4,
    by: { user: { values: [{ value: 'ann', count: 3 }], other: 1, missing: 0 }, absent: { missing: 4 } },
    histogram: await client.search('NOT i=1').histogram(9),
    status: { matches: 4, verdict: { status: 'partial' } },
  });
});

it.each<[QuickSearchOptions, number[]]>([
  [{}, [4, 3, 2, 1, 0]],
  [{ order: 'asc', since: '9999d' }, [0, 1, 2, 3, 4]],
  [{ sort: 'time' }, [4, 0, 3, 2, 1]],
  [{ sort: 'time', order: 'asc' }, [1, 2, 3, 0, 4]],
])('continues from a cursor while the log grows: %j', async (options, expected) => {
  await addDated();
  const found: number[] = [];
  let cursor: string | undefined;
  do {
    const page = client.quickSearch('user', { ...options, limit: 2, cursor });
    found.push(...(await versionsOf(page)));
    expect(page.status.verdict.status).toBe('partial');
    ({ cursor } = page.status);
    await client.add({ user: 'later' });
  } while (cursor !== undefined);
  expect(found).toEqual(expected);
});

it('returns no figures once aborted', async () => {
  await addDated();
  const search = client.quickSearch('', { signal: AbortSignal.abort() });
  expect(await versionsOf(search)).toEqual([]);
  await expect(search.stats()).rejects.toBeDefined();
});

it.each([
  ['label:qed:erasure', {}, {}, [2]],
  ['ann', { system: true }, {}, [1]],
  ['ann', { strict: true }, {}, [1]],
  ['ann', {}, { payloadsAsOf: new Date(0) }, [1]],
])('refuses %s %j %j, which a complete search answers', async (query, options, settings, expected) => {
  await client.addBulk(['one', 'ann']);
  await erase(0);
  const reader = connect(settings);
  const refused = reader.quickSearch(query, options);
  await expect(versionsOf(refused)).rejects.toMatchObject({ code: 'search-unsupported' });
  await expect(refused.stats()).rejects.toMatchObject({ code: 'search-unsupported' });
  expect([refused.status.verdict.status, requests]).toEqual(['incomplete', 0]);
  expect(await versionsOf(reader.search(query, options))).toEqual(expected);
});

it.each(['version', 'time'] as const)(
  'counts an event that is erased meanwhile once, by %s',
  async (sort) => {
    await addDated();
    const before = async () => requests === 1 && erase(2);
    const search = connect({ asked: { limit: 1 }, before }).quickSearch('user', { sort });
    expect((await versionsOf(search)).sort()).toEqual([0, 1, 3, 4]);
    expect(search.status).toMatchObject({ verdict: { status: 'partial' }, unsearched: { erased: 1 } });
    expect(search.status.summary).toMatch(/; 1 erased event could not be searched$/);
  },
);

it('evaluates a later page under the rules of its snapshot', async () => {
  await client.addBulk([{ user: 'Ann Ng' }, { user: 'Ann Li' }]);
  const first = client.quickSearch('user:ann', { limit: 1 });
  await versionsOf(first);
  await postAs(api, 'k', '/rules', { rules: [{ name: 'user', pointer: '/user', type: 'value' }] });
  expect(await client.search('user:ann').count()).toBe(0);
  expect(await versionsOf(client.quickSearch('user:ann', { cursor: first.status.cursor }))).toEqual([0]);
});

it('drops the rows of another language version that do not match', async () => {
  await addDated();
  const search = connect({ asked: { q: '' }, answered: { language: LANGUAGE_VERSION + 1 } }).quickSearch(
    'bob',
  );
  expect(await versionsOf(search)).toEqual([3, 1]);
  expect(search.status).toMatchObject({ verdict: { status: 'partial' }, isSameLanguage: false });
});

it('is incomplete if the node withholds a payload', async () => {
  await addDated();
  const search = connect({ answered: { unsearched: { ...NOTHING_UNSEARCHED, withheld: 1 } } }).quickSearch(
    '',
  );
  await expect(versionsOf(search)).rejects.toMatchObject({ code: 'payload-withheld' });
  await expect(search.stats()).rejects.toMatchObject({ code: 'payload-withheld' });
  expect(search.status.verdict.status).toBe('incomplete');
});

it.each<[string, Proxy]>([
  ['a page without a proof', { answered: { proof: null } }],
  ['over 2 events', { asked: { limit: 3 } }],
])('rejects a node that returns %s', async (finding, proxy) => {
  await addDated();
  expect(await versionsOf(client.quickSearch('user', { limit: 2 }))).toEqual([4, 3]);
  expect(await refusalOf(() => versionsOf(connect(proxy).quickSearch('user', { limit: 2 })))).toBe(
    `query-mismatch: the node returned ${finding}`,
  );
});

it('continues from a cursor only in its snapshot', async () => {
  await client.addBulk(['a', 'a']);
  await client.add('a');
  const first = client.quickSearch('a', { order: 'asc', limit: 1 });
  await versionsOf(first);
  await client.add('a');
  const rest = (reader: Client, cursor = first.status.cursor) =>
    versionsOf(reader.quickSearch('a', { order: 'asc', cursor }));
  expect(await rest(client)).toEqual([1, 2]);
  const stale = connect({ asked: { at: 1, from: 1, cursor: undefined }, answered: { at: 2 } });
  expect(await refusalOf(() => rest(stale))).toBe(
    'query-mismatch: the node returned a page from version 1, not 2',
  );
  expect(await refusalOf(() => rest(client, first.status.cursor!.replace(/^2_/, '4_')))).toBe(
    'version-unknown: the cursor is for version 4, but the node has only 3',
  );
});

it('rejects the statistics of another snapshot, or without a requested part', async () => {
  await addDated();
  await client.add('later');
  const stats = (asked: Body) =>
    connect({ asked })
      .quickSearch('')
      .stats({ by: ['user'], buckets: 9, fields: true });
  expect((await stats({})).count).toBe(6);
  for (const asked of [{ at: 4 }, { by: ['i'] }, { buckets: undefined }, { fields: false }])
    expect(await refusalOf(() => stats(asked))).toBe(
      'query-mismatch: the node returned the statistics of another request',
    );
});

describe('with tenants', () => {
  const TENANTS = ['acme', 'globex', 'acme', 'globex', 'acme'];
  beforeEach(async () => {
    const labels = [['x'], ['x'], [], [], ['x']];
    await client.addBulk(
      TENANTS.map((tenant) => `login of ${tenant}`),
      { tenants: TENANTS, labels },
    );
    await client.add('login');
  });

  it('selects the events of a tenant, a bound key or a token', async () => {
    const token = async (options: object) => (await client.createViewerToken(options)).token;
    const found = (apiKey: string, options = {}) =>
      versionsOf(connect({ apiKey }).quickSearch('login', options));
    expect(await found('k', { allTenants: true })).toEqual([6, 5, 4, 3, 2, 1]);
    expect(await found('k', { tenant: null })).toEqual([6]);
    expect(await found('k', { tenant: 'globex' })).toEqual([4, 2]);
    expect(await found(await createBoundKey(api, 'acme', ['read']))).toEqual([5, 3, 1]);
    expect(await found(await token({ tenant: 'acme', label: 'x' }))).toEqual([5, 1]);
    await expect(found('k')).rejects.toMatchObject({ code: 'tenant-required' });
    const tenant = await client.tenantKey('without-events');
    const empty = client.quickSearch('login', { tenant });
    expect(await versionsOf(empty)).toEqual([]);
    expect(empty.status.verdict.notChecked).toContain('tenant-key');
    expect(await empty.stats({ by: ['user'], buckets: 9 })).toMatchObject({
      count: 0,
      by: { user: { values: [], other: 0, missing: 0 } },
      histogram: await client.search('login', { tenant }).histogram(9),
    });
  });

  it.each<[string, Proxy, string?]>([
    ['of another tenant', { asked: { tenant: 'globex' } }],
    ['outside the range', { asked: { to: 6 } }],
    ['in the wrong order', { asked: { order: 'asc' } }],
    ['of an earlier snapshot', { asked: { at: 5 } }],
    ['twice', { asked: { cursor: undefined, limit: 1 } }],
    ['without progress', { asked: { q: 'absent', cursor: undefined }, answered: { next: 'a' } }],
    ['that do not match', { asked: { q: 'login' } }, 'logout'],
  ])('rejects a node that returns events %s', async (...[, proxy, query = 'login']) => {
    const search = connect(proxy).quickSearch(query, { tenant: 'acme', to: 4 });
    await expect(versionsOf(search)).rejects.toMatchObject({ code: 'query-mismatch' });
    expect(search.status.verdict.status).toBe('failed');
  });
});
