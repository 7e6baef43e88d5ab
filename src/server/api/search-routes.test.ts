// The search routes as curl sees them. The equivalence test checks which events they select.
import { once } from 'node:events';
import { get as httpGet } from 'node:http';
import pino from 'pino';
import { replaceMethod } from '../../../testutils/fakes/replace-method.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { buildColumns, nodeSearch } from '../../../testutils/fixtures/node-search.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../core/base/errors.ts';
import { RESPONSE_BYTES_MAX } from '../../core/base/http/transport.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { ReadScheduler } from '../runtime/read/read-scheduler.ts';
import { checkListedEntries } from '../../core/protocol/proofs/listed-entry.ts';
import { NOTHING_UNSEARCHED, parseProvenPage } from '../../core/search/wire.ts';
import { type VersionRange } from '../storage/sealed/object.ts';
import { split } from '../storage/segments/layout.ts';
import { Payloads } from '../storage/segments/payloads.ts';
import { pageResponse, statsResponse } from './search-schemas.ts';

let api: TestApi;
let search: ReturnType<typeof nodeSearch>;
let logged: string[];
let aheadMs: number;

beforeEach(async () => {
  logged = [];
  aheadMs = 0;
  const logger = pino({ level: 'trace' }, { write: (line) => void logged.push(line) });
  api = await openTestApi({
    segmentLength: 256,
    now: () => Date.now() + aheadMs,
    api: { access: administrators('k'), logger, logsRequests: true },
  });
  search = nodeSearch(api, 'k');
});
afterEach(() => api.close());

const get = (url: string) => api.app.inject({ url, headers: { 'api-key': 'k' } });
const many = <Item>(length: number, make: (i: number) => Item) => Array.from({ length }, (_, i) => make(i));

async function add(...events: unknown[]): Promise<void> {
  expect((await postAs(api, 'k', '/events/bulk', { events })).statusCode).toBe(201);
}

/** Makes steps of 100 versions, of which these never finish. Returns their signals. */
function stall(isStalled: (step: VersionRange) => boolean): AbortSignal[] {
  const signals: AbortSignal[] = [];
  replaceMethod(api.state.search, 'steps', (_before, { scope }, order) => {
    const steps = Array.from(split(scope.first, scope.end, 100), ([first, end]) => ({ first, end }));
    return order === 'asc' ? steps : steps.reverse();
  });
  replaceMethod(api.state.search, 'answer', async (answer, question, step, signal) => {
    if (!isStalled(step as VersionRange)) return answer(question, step, signal);
    signals.push(signal!);
    if (!signal!.aborted) await once(signal!, 'abort');
    throw signal!.reason;
  });
  return signals;
}

it('reads no payload of another tenant where columns are missing', async () => {
  await add({ event: 'mine', tenant: 'acme' }, ...many(5, (i) => ({ event: `${i}`, tenant: 'other' })));
  const versions: number[] = [];
  const restore = replaceMethod(Payloads.prototype, 'read', (read, wanted, ...rest) => {
    versions.push(...wanted);
    return read(wanted, ...rest);
  });
  const response = await get('/search/stats?tenant=acme').finally(restore);
  expect(response.json()).toMatchObject({ count: 1 });
  expect(versions).toHaveLength(1);
});

describe('pages', () => {
  it('has each payload as text, and as JSON with all its digits', async () => {
    const event = '{"id": 12345678901234567890, "timestamp":"2024-05-01T00:00:00Z"}';
    const notJson = ['{"a":1},"version":9', `${'['.repeat(99)}${']'.repeat(99)}`, '42'];
    await add({ event, tenant: 'acme', labels: ['a'] }, ...notJson, { eventBase64: '/w==' });
    const response = await get('/search?order=asc');
    expect(response.body).toContain(`"json":${event}}`);
    const [first, ...others] = pageResponse.parse(response.json()).events;
    expect(first).toMatchObject({
      version: 1,
      tenant: 'acme',
      eventTime: Date.UTC(2024, 4),
      labels: ['a'],
      event,
    });
    expect(others.map((one) => [one.tenant, one.event ?? one.eventBase64, one.json])).toEqual(
      [...notJson, '/w=='].map((text) => [null, text, undefined]),
    );
  });

  it('finds nothing in an empty log, or in a tenant without events', async () => {
    expect(parseProvenPage(await search.page({ proofs: true }))).toMatchObject({
      at: null,
      next: null,
      proof: null,
    });
    expect(await search.stats({ by: ['a'], buckets: 2 })).toMatchObject({
      count: 0,
      by: { a: { values: [] } },
    });
    await add('of the default tenant');
    expect(await search.page({ tenant: 'acme', q: 'NOT a=b', proofs: true })).toMatchObject({
      events: [],
      notes: [],
    });
    await add({ event: 'named', tenant: 'acme' });
    expect((await search.all({ tenant: '' })).versions).toEqual([0]);
  });

  it('keeps the snapshot, its rules and the meaning of an age while it pages', async () => {
    await add(...many(3, () => ({ json: { user: 'ann lee' } })));
    const asked = { q: 'user:ann', since: '1m', order: 'asc' } as const;
    const { next, at } = await search.page({ ...asked, limit: 1 });
    await add({ json: { user: 'ann' } });
    await postAs(api, 'k', '/rules', { rules: [{ name: 'user', pointer: '/user', type: 'value' }] });
    expect((await search.all(asked)).versions).toEqual([3]);
    expect((await search.stats({ q: asked.q, at: at! })).count).toBe(3);
    aheadMs = 120_000;
    expect((await search.all({ ...asked, cursor: next! })).versions).toEqual([1, 2]);
    await expect(search.page({ ...asked, q: 'other', cursor: next! })).rejects.toThrow('does not belong');
    await expect(search.page({ ...asked, at: 3, cursor: next! })).rejects.toThrow('snapshot of the cursor');
  });

  it.each(['readable', 'compact'] as const)('proves its events in the %s encoding', async (encoding) => {
    await add('one', 'two', 'one more');
    await add('one later');
    const page = pageResponse.parse(await search.page({ q: 'one', at: 2, proofs: true, encoding }));
    const { proof, signedSnapshot } = parseProvenPage(page).proof!;
    const events = checkListedEntries(nativeHash, proof.entries, proof.history, signedSnapshot.snapshot);
    expect([signedSnapshot.snapshot.version, events.map(({ version }) => version)]).toEqual([2, [2, 0]]);
    expect(page.events[0]!.event).toBe(encoding === 'compact' ? undefined : 'one more');
  });

  it('counts a match that is erased before it is read, and does not return it', async () => {
    await add('one', 'two');
    replaceMethod(api.state.search, 'answer', async (answer, ...args) => {
      const answers = await answer(...args);
      await postAs(api, 'k', '/erasures', { ranges: [[0, 0]], reason: 'r' });
      return answers;
    });
    expect(await search.page({ proofs: true })).toMatchObject({
      events: [{ version: 1 }],
      proof: { entries: [{ version: 1 }] },
      unsearched: { ...NOTHING_UNSEARCHED, erased: 1 },
    });
  });

  it('returns no event of another tenant, even if the columns select it', async () => {
    await add(
      { event: 'mine', tenant: 'acme' },
      { event: 'secret', tenant: 'globex' },
      { event: 'mine too', tenant: 'acme' },
    );
    replaceMethod(api.state.search, 'answer', (answer, question, ...rest) =>
      answer({ ...question, scope: { first: 0, end: 3 } }, ...rest),
    );
    expect((await get('/search?tenant=acme')).json()).toMatchObject({ code: 'bug' });
  });

  it('counts only the unreadable events that have the rare label of a query', async () => {
    await postAs(api, 'k', '/rules', { rules: [{ name: 'user', pointer: '/user', type: 'value' }] });
    await add(...many(600, (i) => JSON.stringify({ user: i % 100 === 0 ? 'bob' : 'ann', i })));
    await postAs(api, 'k', '/erasures', { ranges: [[1, 150]], reason: 'r' });
    const asked = { q: 'user=bob', tenant: '' };
    expect(await search.stats(asked)).toMatchObject({ count: 4, unsearched: { erased: 2 } });
    for (const order of ['asc', 'desc'] as const)
      for (const limit of [1, 9])
        expect(await search.all({ ...asked, order, limit })).toMatchObject({
          versions: { length: 4 },
          unsearched: { erased: 2 },
        });
    expect(await search.stats({ ...asked, q: 'bob' })).toMatchObject({ unsearched: { erased: 150 } });
  });

  it('reads only the chain of a small tenant, or of a rare label', async () => {
    const tenantOf = (i: number) => (i % 15 === 0 ? 'small' : 'large');
    await add(
      ...many(1_100, (i) => ({
        json: { [`f${i % 2}`]: i },
        tenant: tenantOf(i),
        labels: i === 7 ? ['rare'] : [],
      })),
    );
    let read = 0;
    replaceMethod(api.state.search, 'answer', (answer, question, versions, signal) => {
      read += 'first' in versions ? versions.end - versions.first : versions.length;
      return answer(question, versions, signal);
    });
    const small = many(74, (i) => 1 + 15 * i);
    expect((await search.all({ tenant: 'small', limit: 99 })).versions).toEqual(small.toReversed());
    expect((await search.all({ tenant: 'large', q: 'label:rare' })).versions).toEqual([8]);
    expect(read).toBe(75);
    expect((await search.all({ tenant: 'small', order: 'asc', limit: 64 })).versions).toEqual(small);
    const { fields } = await search.stats({ tenant: 'large', q: 'label:rare', fields: true });
    expect(fields!.names.map(({ name }) => name).sort()).toEqual(['f0', 'f1']);
    expect((await search.page({ tenant: 'large', q: 'label:rare f0:*' })).notes).toEqual([]);
  });
});

it('counts by several fields, and lists the field names of the scope', async () => {
  await add(
    ...['x', 'x', 'y'].map((a) => ({ json: { a, ok: true } })),
    { json: { ok: true } },
    { json: { z: 1 } },
  );
  await clientOf(api, { apiKey: 'k', sendPayloads: false }).add('only a digest');
  const response = await get('/search/stats?q=ok=true&by=a,ok&by=z&top=1&buckets=5&fields=true&stale=true');
  expect(statsResponse.parse(response.json())).toMatchObject({
    count: 4,
    by: {
      a: { values: [{ value: 'x', count: 2 }], other: 1, missing: 1, isApproximate: false },
      ok: { missing: 0 },
      z: { missing: 4 },
    },
    histogram: { buckets: [{ count: 4 }] },
    fields: {
      names: [
        { name: 'ok', count: 4 },
        { name: 'a', count: 3 },
        { name: 'z', count: 1 },
      ],
    },
    unsearched: { ...NOTHING_UNSEARCHED, notStored: 1 },
  });
});

it.each([false, true])('notes a field that no event has, and no other (columns: %s)', async (hasColumns) => {
  await add({ json: { early: { on: 1 } } }, ...many(300, () => ({ json: { outcome: 'failure' } })));
  if (hasColumns) await buildColumns(api);
  for (const ask of [search.page, search.stats]) {
    expect((await ask({ q: 'outcom:failure' })).notes).toMatchObject([
      { kind: 'unknown-field', query: 'outcome:failure' },
    ]);
    expect((await ask({ q: 'NOT outcom:failure' })).notes).toMatchObject([{ kind: 'unknown-field' }]);
    for (const q of ['outcome:success', '.outcome:x', '@outcome:x', 'NOT early:*'])
      expect((await ask({ q })).notes).toEqual([]);
  }
});

it('lets no event make a response unreadable for jq or Python', async () => {
  const halves = String.raw`{"a":"cut \uD83D","\ude00":"\ud83d\ude00 \\ud83d"}`;
  const long = `{"n": ${'9'.repeat(4301)}}`;
  await add(halves, long);
  const { events } = pageResponse.parse((await get('/search?order=asc')).json());
  expect(events.map(({ event, json }) => [event, json])).toEqual([
    [halves, { a: 'cut \ufffd', '\ufffd': '\u{1f600} \\ud83d' }],
    [long, undefined],
  ]);
  const { by, fields } = await search.stats({ by: ['a'], fields: true });
  expect(by['a']!.values).toEqual([{ value: 'cut \ufffd', count: 1 }]);
  expect(fields!.names.map(({ name }) => name)).toEqual(['a', 'n', '\ufffd']);
});

it('holds a bounded number of large values while it counts them', async () => {
  for (let i = 0; i < 6; i++) await add({ json: { a: `${i}`.repeat(600_000) } });
  let held: readonly string[] = [];
  replaceMethod(api.state.search, 'answer', async (answer, ...step) => {
    const answers = await answer(...step);
    held = answers.flatMap(({ by }) => by[0]!.values);
    return answers;
  });
  // Each of eight fields has the memory for two such values.
  const { count, by } = await search.stats({ by: ['a', ...many(7, (i) => `b${i}`)] });
  expect([count, by['a']!.other, by['a']!.isApproximate]).toEqual([6, 6, true]);
  expect(held.length).toBeLessThanOrEqual(2);
});

it('bounds the size of responses, and says what it has left out', async () => {
  for (let i = 0; i < 5; i++) await add({ json: { a: `${i}`.repeat(900_000) } });
  const { pages, versions } = await search.all({ proofs: true, encoding: 'compact' });
  const stats = await search.stats({ by: ['a'] });
  for (const response of [...pages, stats])
    expect(JSON.stringify(response).length).toBeLessThan(RESPONSE_BYTES_MAX);
  expect([versions, stats.by['a']!.other, stats.by['a']!.isApproximate]).toEqual([[4, 3, 2, 1, 0], 3, true]);
});

it('reads a time zone whose plus sign was not encoded', async () => {
  await add('2024-05-01T09:00:00Z early', '2024-05-01T11:00:00Z late');
  expect((await get('/search/stats?since=2024-05-01T12:00:00+02:00')).json()).toMatchObject({ count: 1 });
});

it('refuses what it would otherwise ignore or misread', async () => {
  for (const [url, text] of [
    ['/search?action=login', 'q=name:value'],
    ['/search/stats?limit=1', 'unknown parameter'],
    ['/search?q=a&q=b', 'expected a string'],
    ['/search?limit=0', 'from 1 to 1000'],
    ['/search?proofs=yes', 'true or false'],
    ['/search?encoding=compact', 'proofs=true'],
    ['/search?since=1714521600', 'not a time'],
    ['/search?since=1h&until=2h', 'range-reversed'],
    ['/search?cursor=7', 'does not belong'],
    ['/search?q=label:qed:erasure', 'system events'],
    ['/search?q=a+)', '"position":2'],
    ['/search?q=a+)', '"hint"'],
  ] as const) {
    const { statusCode, body } = await get(url);
    expect([url, statusCode, body]).toEqual([url, 400, expect.stringContaining(text)]);
  }
  expect((await postAs(api, 'k', '/search?tenant=acme', {})).statusCode).toBe(400);
  expect((await postAs(api, 'k', '/search', { query: 'a' })).statusCode).toBe(400);
});

it.each([
  ['GET', '/search'],
  ['POST', '/search'],
  ['GET', '/search/stats'],
  ['POST', '/search/stats'],
])("%s %s parses a query in its owner's turn", async (method, url) => {
  await add({ event: 'a', tenant: 'acme' });
  const { token } = (await postAs(api, 'k', '/tokens', { tenant: 'acme' })).json<{ token: string }>();
  const turns = jest.spyOn(ReadScheduler.prototype, 'schedule');
  try {
    const response = await (method === 'GET'
      ? api.app.inject({ url: `${url}?q=(a`, headers: { 'api-key': token } })
      : postAs(api, token, url, { q: '(a' }));
    expect(response.statusCode).toBe(400);
    expect(turns.mock.calls.map(([owner]) => owner)).toEqual(['viewers acme']);
    await expect(turns.mock.results[0]!.value).rejects.toThrow('unmatched "("');
  } finally {
    turns.mockRestore();
  }
});

describe('at the timeout', () => {
  /** Runs the timer of a request once every step before the stalled ones has been answered. */
  async function timeOut<Result>(stalled: AbortSignal[], send: (timeoutMs: number) => Promise<Result>) {
    const TIMEOUT_MS = 54_321;
    let expire = (): void => undefined;
    const timers: { setTimeout: (run: () => void, ms: number) => unknown } = globalThis;
    const restore = replaceMethod(timers, 'setTimeout', (start, run, ms, ...rest) => {
      if (ms === TIMEOUT_MS) expire = run;
      return start(run, ms, ...rest);
    });
    const before = stalled.length;
    const response = send(TIMEOUT_MS);
    await until(
      'all steps in flight stall',
      () => stalled.length >= before + api.state.search.concurrency,
    ).finally(restore);
    expire();
    return response;
  }

  it.each([
    ['asc', 'absent', 255, 26],
    ['asc', 'n281', 281, 29],
    ['desc', 'absent', 512, 28],
    ['desc', 'n501', 501, 29],
  ] as const)(
    'ends a page (%s, %s) at a fixed boundary or at its last row',
    async (order, q, end, notStored) => {
      await add(...many(800, (i) => (i % 10 === 0 ? { eventDigest: 'ab'.repeat(32) } : `n${i}`)));
      let isSlow = true;
      const stalled = stall(({ first }) => isSlow && first >= 300 && first < 500);
      const { next, unsearched } = await timeOut(stalled, (timeoutMs) =>
        search.page({ q, order, timeoutMs }),
      );
      expect([Buffer.from(next!, 'base64url').toString().split(',')[2], unsearched.notStored]).toEqual([
        `${end}`,
        notStored,
      ]);
      isSlow = false;
      expect(await search.all({ q, order, cursor: next! })).toMatchObject({
        events: [],
        unsearched: { notStored: 80 - notStored },
      });
    },
  );

  it('says so if the node is still building columns', async () => {
    // The node's own maintenance would race the search.
    const resumeBuilds = replaceMethod(api.state.columns.builder, 'buildSealed', () => Promise.resolve());
    await add(...many(300, (i) => `n${i}`));
    await api.state.flush();
    await api.state.sealed.seal();
    const stalled = stall(() => true);
    const count = () => timeOut(stalled, (timeoutMs) => get(`/search/stats?timeoutMs=${timeoutMs}`));
    expect((await count()).body).toMatch(/still building its search columns.*another node/);
    resumeBuilds();
    await buildColumns(api);
    expect((await count()).body).toContain('"hint":"Narrow');
  });

  it('fails if a partial answer would mislead, or the cursor would not advance', async () => {
    await add(...many(300, (i) => `n${i}`));
    const stalled = stall(({ first }) => first >= 100);
    for (const url of ['/search/stats?by=a', '/search?sort=time&order=asc', '/search?q=absent&order=asc']) {
      const response = await timeOut(stalled, (timeoutMs) => get(`${url}&timeoutMs=${timeoutMs}`));
      expect([response.statusCode, response.body]).toEqual([
        422,
        expect.stringMatching(/search-timeout.*Narrow/),
      ]);
    }
    expect(stalled.every(({ aborted }) => aborted)).toBe(true);
  });
});

it('cancels the work when the client disconnects', async () => {
  await add(...many(800, (i) => `n${i}`));
  const stalled = stall(() => true);
  const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
  const request = httpGet(`${url}/search/stats?timeoutMs=60000`, {
    headers: { 'api-key': 'k' },
    agent: false,
  });
  await until('the search runs', () => stalled.length > 0);
  await once(request.destroy(), 'error');
  await until('it is cancelled', () => stalled.every(({ aborted }) => aborted));
  expect(stalled.length).toBeLessThanOrEqual(api.state.search.concurrency);
});

it('counts each search as a read, and never logs its query', async () => {
  await add('one');
  const counted: unknown[] = [];
  api.app.countRead = (_request, ...read) => Promise.resolve(void counted.push(read));
  for (const path of ['/search', '/search/stats']) await get(`${path}?q=confidential`);
  expect(counted).toEqual([
    ['reads', [], 'all-tenants'],
    ['reads', '/search/stats 0', 'all-tenants'],
  ]);
  await get('/search?q=confidential|');
  replaceMethod(api.state.search, 'answer', () => Promise.reject(new QedError('store-failed', 'disk error')));
  await get('/search?q=confidential');
  expect(logged.join()).toContain('request failed');
  expect([...logged, ...api.logged, await api.metrics.registry.metrics()].join()).not.toContain(
    'confidential',
  );
});

it('pages through a small tenant in both orders, across the steps of its chain', async () => {
  await add(...many(2_048, (i) => ({ event: 'e', tenant: i % 15 === 0 ? 'small' : 'large' })));
  // The tenant secret is version 0.
  const own = many(137, (i) => 1 + 15 * i);
  let chainSteps = 0;
  replaceMethod(api.state.search, 'answer', (answer, question, versions, signal) => {
    if (Array.isArray(versions)) chainSteps += 1;
    return answer(question, versions, signal);
  });
  expect([(await search.stats({ tenant: 'small' })).count, chainSteps]).toEqual([own.length, 3]);
  for (const order of ['asc', 'desc'] as const)
    for (const limit of [63, 64, 65, 200]) {
      const { versions } = await search.all({ tenant: 'small', order, limit });
      expect(versions).toEqual(order === 'asc' ? own : own.toReversed());
    }
});

it('counts the days of each tenant under a date rule, whichever tenant has searched before', async () => {
  const days = Object.entries({ acme: '2020-01-01', globex: '2020-02-01' });
  await postAs(api, 'k', '/rules', { rules: [{ name: 'date', pointer: '/when', type: 'date' }] });
  // The filler is so large that each tenant gets a group of its own, and with it its own bounds.
  const filler = 'x'.repeat(50_000);
  for (const [tenant, day] of days)
    await add(...many(30, (i) => ({ tenant, json: { when: `${day}T10:00:00Z`, text: `${i} ${filler}` } })));
  await buildColumns(api);
  for (const tenant of ['acme', 'globex', undefined])
    for (const [owner, day] of days) {
      const { count } = await search.stats({ since: day, until: day, ...(tenant && { tenant }) });
      expect([tenant, day, count]).toEqual([tenant, day, owner === (tenant ?? owner) ? 30 : 0]);
    }
});
