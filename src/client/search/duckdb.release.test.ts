// Compares searches with DuckDB on CloudTrail records, whenever the rules are set.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { administrators, clientOf, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { writeCloudTrail } from '../../../testutils/fixtures/cloudtrail.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { fieldOf } from '../../core/base/json.ts';
import { describeUnless } from '../../../testutils/fixtures/prerequisites.ts';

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
    return { label: `${name}:${JSON.stringify(value)}`, sql: `"${name}" = '${value}'` };
  }
  const terms = Array.from({ length: 1 + random.below(3) }, () =>
    Array.from({ length: 1 + random.below(2) }, (_, i) => term(i === 0 ? lines[near]! : random.pick(lines))),
  );
  const query = terms.map((any) => `(${any.map(({ label }) => label).join(' OR ')})`).join(' ');
  let days = {};
  const conditions = terms.map((any) => `(${any.map(({ sql }) => sql).join(' or ')})`);
  if (random.below(4) === 0) {
    const [first = '', last = ''] = [random.pick(DAYS), random.pick(DAYS)].sort();
    days = { since: first, until: last };
    conditions.push(`created between '${first}' and '${last}'`);
  }
  // Most queries cover a part of the log, to keep the test short.
  const reach = random.below(20) === 0 ? lines.length : 50;
  const since = Math.max(0, near - reach);
  const until = near + reach;
  const order = random.pick(['asc', 'desc'] as const);
  const sql = `select n from trail where n between ${since} and ${until} and ${conditions.join(' and ')} order by n ${order}`;
  return { query, options: { from: since, to: until, order, ...days }, sql };
}

describeUnless(!hasDuckDb && 'Python has no duckdb')('compared with DuckDB', () => {
  it.each([0, 0.5, 1])('finds the same events if a share of %d precedes the rules', (share) =>
    withTempDir((directory) =>
      withApi({ now: Date.now, api: { access: administrators('key') } }, (api) =>
        compare(api, writeCloudTrail(directory), share),
      ),
    ),
  );
});

/** `share` of the events precede the rules. */
async function compare(api: TestApi, path: string, share: number): Promise<void> {
  const client = clientOf(api, { apiKey: 'key' });
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
  const rules = Object.entries(FIELDS).map(([name, pointer]) => ({ name, pointer, type: 'value' }));
  const split = Math.floor(share * lines.length);
  async function append(part: readonly string[]): Promise<void> {
    for (let at = 0; at < part.length; at += 500) await client.addBulk(part.slice(at, at + 500));
  }
  await append(lines.slice(0, split));
  await postAs(api, 'key', '/rules', {
    rules: [...rules, { name: 'date', pointer: '/eventTime', type: 'date' }],
  });
  await append(lines.slice(split));
  const columns = Object.entries(FIELDS).map(([name, pointer]) => `json->>'${pointer}' as "${name}"`);
  const statements = [
    `create table trail as select row_number() over () - (row_number() over () <= ${split})::int as n, ${columns.join(', ')},
     (json->>'/eventTime')::timestamp::date as created from read_ndjson_objects('${path}')`,
  ];
  const results = [[lines.length]];
  const random = seededRandom(31);
  for (let i = 0; i < 200; i++) {
    const { query, options, sql } = randomQuery(random, lines);
    const found = client.search(query, options);
    const versions = [];
    for await (const { version } of found) versions.push(version);
    expect([found.status.verdict.status, await found.count()]).toEqual(['verified', versions.length]);
    statements.push(sql);
    results.push(versions);
  }
  expect(results.filter(({ length }) => length > 0).length).toBeGreaterThan(100);

  const output = execFileSync('python3', ['-c', RUN_SQL], {
    input: JSON.stringify(statements),
    encoding: 'utf8',
  });
  expect(results).toEqual(JSON.parse(output));
}
