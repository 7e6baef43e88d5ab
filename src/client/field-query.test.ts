// Queries by field against an in-memory node.
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { singleKey } from '../http/auth.ts';
import { dateLabels } from '../verify/queries/date-labels.ts';
import { createClient, type Client, type FindOptions, type LabelQuery } from './index.ts';

let api: TestApi;
let client: Client;
let queries = 0;
beforeEach(async () => {
  api = await openTestApi({
    storeEvents: true,
    now: Date.now,
    api: { access: () => ({ keys: [singleKey('key')], readsNeedKey: true }) },
  });
  const inject = injectTransport(api.app);
  client = createClient({
    allowIncomplete: true,
    endpoints: ['http://a.example'],
    discover: false,
    trust: { log: api.node.identity.signer.verifier },
    primitives: NATIVE,
    apiKey: 'key',
    transport(...request) {
      if (request[1].includes('/proofs/label')) queries++;
      return inject(...request);
    },
  });
});
afterEach(() => api.close());

async function post(url: string, payload: object): Promise<void> {
  const response = await api.app.inject({
    method: 'POST',
    url,
    payload,
    headers: { authorization: 'Bearer key', 'qed-origin': api.node.identity.origin },
  });
  expect(response.statusCode).toBeLessThan(300);
}

function setRules(pointers: Record<string, string>, tenant?: string): Promise<void> {
  const rules = Object.entries(pointers).map(([name, pointer]) => ({
    name,
    pointer,
    type: name === 'date' ? 'date' : 'value',
  }));
  return post('/rules', { rules, tenant });
}

async function find(query: LabelQuery, options?: FindOptions) {
  const found = client.find(query, options);
  const versions: number[] = [];
  for await (const { version } of found) versions.push(version);
  const { checks, status, unparsed } = found.verdict;
  const check = checks.find(({ name }) => name === 'label');
  return { message: check?.message, unparsed, versions, status, count: found.count };
}

async function exported(options: Parameters<Client['export']>[0]): Promise<string> {
  let text = '';
  for await (const part of client.export(options)) text += part;
  return text;
}

it('covers a range of dates with days and whole months', () => {
  expect(dateLabels({ rule: 'd', first: '2023-12-31', last: '2024-03-01' })).toEqual([
    'd:2023-12-31',
    'd:2024-01',
    'd:2024-02',
    'd:2024-03-01',
  ]);
  expect(dateLabels({ rule: 'd', first: '2024-02-01', last: '2024-02-28' })).toHaveLength(28);
  expect(() => dateLabels({ rule: 'd', first: '2023-02-29' })).toThrow('not a day');
});

it('is incomplete if a range of dates has no checked date rule', async () => {
  await client.add({ a: 1 });
  for (const [rule, byField] of [
    ['not a name', true],
    ['d', false],
    ['d', true],
  ] as const) {
    const found = await find([{ rule, first: '2024-01-01' }], { byField });
    expect(found.status).toBe('incomplete');
  }
});

it.each([undefined, 'acme'])('needs one request without rules, in tenant %s', async (tenant) => {
  await client.add({ a: 1 }, { tenant });
  queries = 0;
  expect((await find('a:1', { tenant })).message).toContain('no rule is named "a"');
  expect(queries).toBe(1);
});

it('is incomplete outside the interval of the rule, also offline', async () => {
  await client.add({ a: 1 });
  await setRules({ a: '/a' });
  expect(await find('a:1')).toMatchObject({ versions: [], status: 'incomplete' });
  await client.add({ a: 1 });
  await setRules({ b: '/b', a: '/a' });
  await client.add({ a: 1 });
  expect((await find('a:1')).message).toContain('only from version 2');
  expect(await find('a:1', { since: 2 })).toMatchObject({ versions: [4, 2], status: 'verified' });
  await setRules({ a: '/other' });
  await client.add({ a: 1 });
  expect((await find('a:1', { since: 2 })).status).toBe('incomplete');
  expect((await find('a:1', { since: 2, until: 5 })).status).toBe('verified');
});

it('reports an incomplete interval without matches while following', async () => {
  await client.add({ a: 1 });
  await setRules({ a: '/a' });
  const stop = new AbortController();
  await client
    .follow({ label: 'a:1', from: 0, signal: stop.signal, onVerdict: ({ status }) => stop.abort(status) })
    .next();
  expect(stop.signal.reason).toBe('incomplete');
});

it('reports unparsed events without matches while following', async () => {
  await setRules({ a: '/a' });
  await client.add('{"a":1,');
  const stop = new AbortController();
  let unparsed: number | undefined;
  const events = client.follow({
    label: 'a:1',
    from: 0,
    signal: stop.signal,
    onVerdict(verdict) {
      ({ unparsed } = verdict);
      stop.abort();
    },
  });
  expect([(await events.next()).done, unparsed]).toEqual([true, 1]);
});

it('claims no versions outside a time range, because their rules are not checked', async () => {
  async function nextMillisecond(): Promise<Date> {
    const now = Date.now();
    await until('the clock advances', () => Date.now() > now);
    return new Date(now);
  }
  await client.add({ a: 1 });
  const from = new Date((await nextMillisecond()).getTime() + 1);
  await setRules({ a: '/a' });
  await client.add({ a: 1 });
  const to = await nextMillisecond();
  await setRules({});
  await client.add({ a: 1 });
  const { message, ...found } = await find('a:1', { since: from, until: to });
  expect(found).toMatchObject({ versions: [2], status: 'verified' });
  expect(message).toContain('from version 1 to 3');
});

it('inherits rules until a tenant has its own', async () => {
  const tenant = 'acme';
  await setRules({ a: '/a' });
  await client.add({ a: 1 }, { tenant });
  await setRules({ a: '/a' }, tenant);
  await setRules({});
  await client.add({ a: 1 }, { tenant });
  expect(await find('a:1', { tenant })).toMatchObject({ count: 2, status: 'verified' });
  await setRules({}, tenant);
  await client.add({ a: 1 }, { tenant });
  expect(await find('a:1', { tenant })).toMatchObject({ count: 2, status: 'incomplete' });
});

it('filters unindexed events by payload, and counts unparsed ones', async () => {
  const many = Array.from({ length: 20 }, (_, i) => i);
  await setRules({ a: '/a', b: '/b' });
  await client.addBulk([{ a: 1 }, { a: many, b: 1 }, { a: many.slice(2) }, 'text']);
  expect(await find('a:1')).toMatchObject({ versions: [2, 1], status: 'verified', unparsed: 1 });
  expect((await find('a:1', { limit: 0 })).count).toBe(2);
  expect((await find('a:1', { limit: 1, digestsOnly: true })).versions).toEqual([2]);
  await expect(find('a:1', { keepProof: true, byField: true })).rejects.toThrow('cannot be saved');
  await post('/erasures', { ranges: [[3, 3]], reason: 'test' });
  expect(await find('a:1')).toMatchObject({ versions: [2, 1], status: 'incomplete' });
  expect(await find([['a:1'], ['b:1']])).toMatchObject({ versions: [2], status: 'verified' });
});

it('combines alternatives with a range of dates, also in a descending export', async () => {
  await setRules({ a: '/a', date: '/at' });
  const days = ['2023-06-30', '2023-07-10', '2023-08-02', '2023-08-03'];
  await client.addBulk(days.flatMap((day) => [1, 2, 3].map((a) => ({ a, at: `${day}T12:00:00Z` }))));
  const label = [['a:1', 'a:3'], { rule: 'date', first: '2023-07-01', last: '2023-08-02' }];
  expect(await find(label)).toMatchObject({ versions: [9, 7, 6, 4], count: 4, status: 'verified' });
  expect((await exported({ label, format: 'csv', order: 'desc' })).match(/^\d+/gm)).toEqual([
    '9',
    '7',
    '6',
    '4',
  ]);
});

it.each([
  [10_000, 15],
  [14_000, undefined],
])('verifies a payload of %i bytes that every rule repeats', async (length, names) => {
  await setRules(Object.fromEntries(Array.from({ length: 15 }, (_, i) => [String(i).padEnd(64, 'r'), ''])));
  await client.add(JSON.stringify('x'.repeat(length - 2)));
  const events = [];
  for await (const { verified, labels } of client.list({ from: 1 })) events.push([verified, labels?.length]);
  expect(events).toEqual([[true, names]]);
});
