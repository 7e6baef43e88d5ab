// Queries by field against an in-memory node, and against DuckDB on the CloudTrail sample.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { fieldOf } from '../base/json.ts';
import { singleKey } from '../http/auth.ts';
import { dateLabels } from './date-labels.ts';
import {
  createClient,
  type DateRange,
  verifyExport,
  type Client,
  type FindOptions,
  type LabelQuery,
} from './index.ts';
import { itUnless, optional } from '../../testutils/fixtures/prerequisites.ts';

let api: TestApi;
let client: Client;
let directory: string;
let queries = 0;
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'qed-query-'));
  api = await openTestApi({
    storeEvents: true,
    now: Date.now,
    api: { access: () => ({ keys: [singleKey('key')], readsNeedKey: true }) },
  });
  const inject = injectTransport(api.app);
  client = createClient({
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
afterEach(async () => {
  rmSync(directory, { recursive: true });
  await api.close();
});

async function post(url: string, payload: object): Promise<void> {
  const response = await api.app.inject({
    method: 'POST',
    url,
    payload,
    headers: { authorization: 'Bearer key' },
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

const verify = (text: string, label: LabelQuery) => verifyExport([text], client.trust!, NATIVE, { label });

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
  await expect(verify(await exported({ label: 'a:1' }), 'a:1')).rejects.toThrow('only from version 2');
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
  expect(await verify(await exported({ label: 'a:1', from, to }), 'a:1')).toMatchObject({ from: 1, to: 3 });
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
  const text = await exported({ label: 'a:1' });
  expect((await verify(text, 'a:1')).events).toBe(2);
  await expect(verify(text.replace('"byField":true', '"byField":false'), 'a:1')).rejects.toThrow('index');
  await post('/erasures', { ranges: [[3, 3]], reason: 'test' });
  expect(await find('a:1')).toMatchObject({ versions: [2, 1], status: 'incomplete' });
  expect(await find([['a:1'], ['b:1']])).toMatchObject({ versions: [2], status: 'verified' });
});

const SAMPLE = resolve('../shared/data/cloudtrail.ndjson');
const hasDuckDb = spawnSync('python3', ['-c', 'import duckdb']).status === 0;
const RUN_SQL = `import duckdb, json, sys
print(json.dumps([[row[0] for row in duckdb.execute(sql).fetchall()] for sql in json.load(sys.stdin)]))`;
const FIELDS = {
  actor: '/userIdentity/userName',
  service: '/eventSource',
  action: '/eventName',
  error: '/errorCode',
  ip: '/sourceIPAddress',
};
const DAYS = [
  '2023-06-29',
  '2023-07-01',
  '2023-07-09',
  '2023-07-10',
  '2023-07-11',
  '2023-07-31',
  '2023-08-02',
];

function randomQuery(random: ReturnType<typeof seededRandom>, lines: readonly string[]) {
  const near = random.below(lines.length);
  function term(line: string) {
    const [name, pointer] = random.pick(Object.entries(FIELDS));
    const found = pointer
      .split('/')
      .slice(1)
      .reduce<unknown>((json, key) => fieldOf(json, key), JSON.parse(line));
    const value = typeof found === 'string' ? found : 'absent';
    return { label: `${name}:${value}`, sql: `"${name}" = '${value}'` };
  }
  const terms = Array.from({ length: 1 + random.below(3) }, () =>
    Array.from({ length: 1 + random.below(2) }, (_, i) => term(i === 0 ? lines[near]! : random.pick(lines))),
  );
  const clauses: (readonly string[] | DateRange)[] = terms.map((any) => any.map(({ label }) => label));
  const conditions = terms.map((any) => `(${any.map(({ sql }) => sql).join(' or ')})`);
  if (random.below(4) === 0) {
    const [first = '', last = ''] = [random.pick(DAYS), random.pick(DAYS)].sort();
    clauses.push({ rule: 'date', first, last });
    conditions.push(`created between '${first}' and '${last}'`);
  }
  // Most queries cover a part of the log, to keep the test short.
  const reach = random.below(20) === 0 ? lines.length : 50;
  const [since, until, order] = [
    Math.max(0, near - reach),
    near + reach,
    random.pick(['asc', 'desc'] as const),
  ];
  const sql = `select n from trail where n between ${since} and ${until} and ${conditions.join(' and ')} order by n ${order}`;
  return { clauses, options: { since, until, order, digestsOnly: true }, sql };
}

itUnless(
  existsSync(SAMPLE) ? !hasDuckDb && 'Python has no duckdb' : optional('there is no CloudTrail sample'),
)(
  'agrees with DuckDB',
  async () => {
    const lines = readFileSync(SAMPLE, 'utf8').trimEnd().split('\n');
    await setRules({ ...FIELDS, date: '/eventTime' });
    for (let at = 0; at < lines.length; at += 500) await client.addBulk(lines.slice(at, at + 500));
    const columns = Object.entries(FIELDS).map(([name, pointer]) => `json->>'${pointer}' as "${name}"`);
    const statements = [
      `create table trail as select row_number() over () as n, json::varchar as line, ${columns.join(', ')},
     (json->>'/eventTime')::timestamp::date as created from read_ndjson_objects('${SAMPLE}')`,
    ];
    const results = [[lines.length]];
    const random = seededRandom(31);
    for (let i = 0; i < 200; i++) {
      const { clauses, options, sql } = randomQuery(random, lines);
      const { versions, status, count } = await find(clauses, options);
      expect([status, count]).toEqual(['verified', versions.length]);
      statements.push(sql);
      results.push(versions);
    }
    expect(results.filter(({ length }) => length > 0).length).toBeGreaterThan(100);

    const label = [
      ['service:ec2.amazonaws.com', 'actor:benjamin'],
      { rule: 'date', first: '2023-07-01', last: '2023-08-02' },
    ];
    for (const [format, order] of [
      ['ndjson', 'asc'],
      ['csv', 'desc'],
    ] as const) {
      const [path, text] = [join(directory, `export.${format}`), await exported({ label, format, order })];
      const { versions } = await find(label, { order, digestsOnly: true });
      expect((await verify(text, label)).events).toBe(versions.length);
      writeFileSync(path, text);
      statements.push(
        `select version from '${path}' where version is not null`,
        `select count(*) from '${path}' join trail on n = version and line = event`,
      );
      results.push(versions, [versions.length]);
    }
    const output = execFileSync('python3', ['-c', RUN_SQL], {
      input: JSON.stringify(statements),
      encoding: 'utf8',
    });
    expect(results).toEqual(JSON.parse(output));
  },
  90_000,
);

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
