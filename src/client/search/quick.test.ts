// Quick searches on an in-memory node: their verdict, their scope, and what a node cannot forge.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../testutils/fixtures/logged-keys.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { OWNER_RUNNING_MAX } from '../../node/read/read-scheduler.ts';
import { SIEVE_PATH } from '../../protocol/proofs/sieve-page.ts';
import { portableHash, type Client, type Match, type SearchStatus } from '../index.ts';
import { candidatePages } from './quick-source.ts';

type Body = Record<string, unknown>;

let api: TestApi;
let client: Client;
let scans: Body[];

/** `forge` changes what the node is asked, so its response is genuine but for another request. */
function connect(apiKey = 'k', forge = (body: Body) => body, edit = (response: Body) => response): Client {
  const inject = injectTransport(api.app);
  const convert = (bytes: Uint8Array, change: (json: Body) => Body) =>
    Buffer.from(JSON.stringify(change(JSON.parse(Buffer.from(bytes).toString()) as Body)));
  return clientOf(api, {
    apiKey,
    allowIncomplete: false,
    async transport(method, url, headers, body, signal) {
      if (!url.endsWith(SIEVE_PATH)) return inject(method, url, headers, body, signal);
      const sent = convert(body!, (json) => (scans.push(json), forge(json)));
      const response = await inject(method, url, headers, sent, signal);
      return { ...response, bytes: convert(response.bytes, edit) };
    },
  });
}

beforeEach(async () => {
  api = await openTestApi({
    storeEvents: true,
    segmentLength: 256,
    api: { access: administrators('k', 'root') },
  });
  [client, scans] = [connect(), []];
});
afterEach(() => api.close());

async function versionsOf(matches: AsyncIterable<Match>): Promise<number[]> {
  const versions = [];
  for await (const { version } of matches) versions.push(version);
  return versions;
}

it('verifies each match, reads only candidates, and is never verified as a whole', async () => {
  await client.addBulk(['Failed password', 'accepted', { message: 'failed PASSWORD' }, 'password failed']);
  const search = client.quickSearch('"failed password"');
  expect([await versionsOf(search), await search.count()]).toEqual([[2, 0], { atLeast: 2 }]);
  expect(search.status).toMatchObject({
    verified: false,
    verdict: { status: 'incomplete' },
    isEachMatchVerified: true,
    read: 3,
    next: undefined,
    summary:
      'at least 2 matches, each verified; completeness not checked; in the log from version 0 to 3, by event time',
  });
  // @ts-expect-error A lower bound must not pass for a complete result.
  const status: SearchStatus = search.status;
  expect([status.matches, 'save' in search, 'follow' in search]).toEqual([undefined, false, false]);
});

it('has the same verdict if the query has no sieve, and claims nothing without trust', async () => {
  await client.addBulk(['one', 'two']);
  const negated = client.quickSearch('NOT one');
  expect([await negated.count(), negated.status.verdict.status, scans]).toEqual([
    { atLeast: 1 },
    'incomplete',
    [],
  ]);
  const untrusted = clientOf(api, { apiKey: 'k', trust: 'none' }).quickSearch('one');
  expect([await untrusted.count(), untrusted.status.isEachMatchVerified]).toEqual([{ atLeast: 1 }, false]);
  expect(untrusted.status.summary).not.toContain('verified');
});

it.each(['asc', 'desc'] as const)('continues over pages and segments in %s order', async (order) => {
  await client.addBulk(Array.from({ length: 600 }, (_, i) => (i % 2 === 0 ? `even ${i}` : `odd ${i}`)));
  await api.state.sealed.seal();
  const expected = Array.from({ length: 295 }, (_, i) => 4 + 2 * i);
  const short = connect('k', (body) => ({ ...body, limit: 100 }));
  const found = await versionsOf(short.quickSearch('even', { from: 3, to: 592, order }));
  expect([found, scans.length]).toEqual([order === 'asc' ? expected : expected.toReversed(), 3]);
});

it.each([
  ['asc', 'from', [10, 65_536, 131_072]],
  ['desc', 'to', [200_000, 196_607, 131_071]],
] as const)('requests the next windows in advance in %s order', (order, bound, starts) => {
  const selection = {
    body: {},
    interval: { from: 10, to: 200_000 },
    order,
    scope: undefined,
    readsAhead: true,
  };
  const { value } = candidatePages(selection, { hash: portableHash, clock: () => ({ now: 0 }) }).next();
  expect(value).toMatchObject({ ahead: starts.map((start) => ({ body: { [bound]: start } })) });
});

it('finds an event without a payload by its label, but not by its erased text', async () => {
  await clientOf(api, { apiKey: 'k', sendEvents: false }).add('a', { labels: ['user:alice'] });
  await client.addBulk(['secret', 'other'], { labels: [['user:alice'], []] });
  await postAs(api, 'k', '/erasures', { ranges: [[1, 1]], reason: 'r' });
  expect(await versionsOf(client.quickSearch('user:alice'))).toEqual([1, 0]);
  const erased = client.quickSearch('secret');
  expect([await erased.count(), erased.status.read]).toEqual([{ atLeast: 0 }, 0]);
});

it.each(['asc', 'desc'] as const)(
  'counts each event that it cannot search once, in %s order',
  async (order) => {
    await client.addBulk(Array.from({ length: 300 }, (_, i) => `event ${i}`));
    await clientOf(api, { apiKey: 'k', sendEvents: false }).add('event');
    await postAs(api, 'k', '/erasures', { ranges: [[5, 6]], reason: 'r' });
    await api.state.maintenance.removeErased();
    await api.state.sealed.seal();
    await postAs(api, 'k', '/erasures', { ranges: [[150, 150]], reason: 'r' });
    const search = connect('k', (body) => ({ ...body, limit: 100 })).quickSearch('event', { order });
    expect(await search.count()).toEqual({ atLeast: 297 });
    expect(search.status.summary).toMatch(/; the node could not search 4 events without a payload$/);
  },
);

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
    const found = (apiKey: string, options = {}) => versionsOf(connect(apiKey).quickSearch('login', options));
    expect(await found('k', { allTenants: true })).toEqual([6, 5, 4, 3, 2, 1]);
    expect(await found('k', { tenant: null })).toEqual([6]);
    expect(await found('k', { tenant: 'globex' })).toEqual([4, 2]);
    expect(await found(await token({ tenant: 'acme' }))).toEqual([5, 3, 1]);
    expect(await found(await token({ tenant: 'acme', label: 'x' }))).toEqual([5, 1]);
    expect(scans).toHaveLength(5);
  });

  it('responds to a bound key alike, whether or not another tenant has the text', async () => {
    const key = await createKey(api, 'reader', ['read'], 'acme');
    for (const order of ['asc', 'desc']) {
      const scan = async (needles: string[]) =>
        (await postAs(api, key, SIEVE_PATH, { sieve: [needles], limit: 1, order, from: 2, to: 4 })).body;
      expect(await scan(['globex'])).toBe(await scan(['absent']));
      expect(await scan(['globex', 'acme'])).toBe(await scan(['absent', 'acme']));
      expect(await scan(['login'])).toContain('login of acme');
      expect(await scan(['login'])).not.toContain('globex');
    }
  });

  it.each(['search', 'quickSearch'] as const)(
    '%s says how to find an erased event by its label',
    async (name) => {
      await postAs(api, 'k', '/erasures', { ranges: [[1, 1]], reason: 'r', tenant: 'acme' });
      async function run(query: string, scope: object) {
        const search = client[name](query, scope);
        return {
          versions: await versionsOf(search),
          hints: search.status.hints,
          text: search.status.summary,
        };
      }
      expect(await run('label:x', { allTenants: true })).toEqual({
        versions: [5, 2],
        hints: [expect.stringContaining('--tenant')],
        text: expect.stringMatching(/1 erased event could not be|could not search 1 event/) as string,
      });
      expect(await run('label:x', { tenant: 'acme' })).toMatchObject({ versions: [5, 1], hints: [] });
      expect((await run('login', { allTenants: true })).hints).toEqual([]);
    },
  );

  it('sends no event whose stored tenant name contradicts its header', async () => {
    Object.assign(api.state.payloads, { scan: () => Promise.resolve([4, 3]) });
    const { body } = await postAs(api, 'k', SIEVE_PATH, { sieve: [['login']], tenant: 'acme' });
    expect([body.includes('login of acme'), body.includes('globex')]).toEqual([true, false]);
  });

  it.each<[string, (body: Body) => Body, number?]>([
    ['of another tenant', (body) => ({ ...body, tenant: 'globex' })],
    ['outside the range', (body) => ({ ...body, to: 6 })],
    ['in the wrong order', (body) => ({ ...body, order: 'asc' })],
    ['twice', (body) => ({ ...body, to: 4, limit: 1 })],
    ['without progress', (body) => ({ ...body, sieve: [['absent']] }), 4],
  ])('rejects a node that returns events %s', async (...[, forge, next]) => {
    const edit = (page: Body) => ({ ...page, next: next ?? page['next'] });
    const search = connect('k', forge, edit).quickSearch('login', { tenant: 'acme', to: 4 });
    await expect(search.count()).rejects.toMatchObject({ code: 'query-mismatch' });
    expect(search.status).toMatchObject({ isEachMatchVerified: false, verdict: { status: 'failed' } });
  });

  it('evaluates what the node selects', async () => {
    const search = connect('k', (body) => ({ ...body, sieve: [['login']] })).quickSearch('globex', {
      allTenants: true,
    });
    expect([await versionsOf(search), search.status.read]).toEqual([[4, 2], 6]);
  });
});

it('counts every scan in the access log, also one without a result', async () => {
  await client.add('a');
  const counted: unknown[] = [];
  api.app.countRead = ({ url }, type) => void counted.push([url, type]);
  await client.quickSearch('absent').count();
  expect(counted).toContainEqual([SIEVE_PATH, 'reads']);
});

it('serves appends and short reads while scans wait, and cancels a scan whose client has left', async () => {
  await client.add('a');
  const signals: AbortSignal[] = [];
  const scan: TestApi['state']['payloads']['scan'] = ({ signal }) =>
    new Promise((_, reject) => {
      signals.push(signal!);
      signal!.addEventListener('abort', () => reject(signal!.reason as Error));
    });
  Object.assign(api.state.payloads, { scan });
  const url = (await api.app.listen({ host: '127.0.0.1', port: 0 })) + SIEVE_PATH;
  const leave = new AbortController();
  const headers = { 'api-key': 'k', 'content-type': 'application/json' };
  const post = () => fetch(url, { method: 'POST', headers, body: '{"sieve":[["a"]]}', signal: leave.signal });
  const requests = Promise.allSettled(Array.from({ length: OWNER_RUNNING_MAX + 1 }, post));
  await until('the scans run', () => signals.length === OWNER_RUNNING_MAX);
  await client.event((await client.add('b')).version);
  leave.abort();
  await requests;
  await until('the scans are cancelled', () => signals.every(({ aborted }) => aborted));
});
