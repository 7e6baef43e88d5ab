// Compares queries by field with DuckDB on the CloudTrail sample.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { fieldOf } from '../base/json.ts';
import { type DateRange, type Found } from './index.ts';
import { itUnless, optional } from '../../testutils/fixtures/prerequisites.ts';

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
  () =>
    withApi({ storeEvents: true, now: Date.now, api: { access: administrators('key') } }, (api) =>
      withTempDir((directory) => compare(api, directory)),
    ),
  90_000,
);

async function compare(api: TestApi, directory: string): Promise<void> {
  const client = clientOf(api, { apiKey: 'key' });
  const lines = readFileSync(SAMPLE, 'utf8').trimEnd().split('\n');
  const rules = Object.entries(FIELDS).map(([name, pointer]) => ({ name, pointer, type: 'value' }));
  await postAs(api, 'key', '/rules', {
    rules: [...rules, { name: 'date', pointer: '/eventTime', type: 'date' }],
  });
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
    const found = client.find(clauses, options);
    const versions = await versionsOf(found);
    expect([found.verdict.status, found.count]).toEqual(['verified', versions.length]);
    statements.push(sql);
    results.push(versions);
  }
  expect(results.filter(({ length }) => length > 0).length).toBeGreaterThan(100);

  const label = [
    ['service:ec2.amazonaws.com', 'actor:benjamin'],
    { rule: 'date', first: '2023-07-01', last: '2023-08-02' },
  ];
  for (const order of ['asc', 'desc'] as const) {
    const [path, text] = [
      join(directory, `${order}.csv`),
      await readText(client.export({ label, format: 'csv', order })),
    ];
    const versions = await versionsOf(client.find(label, { order, digestsOnly: true }));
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
}

async function versionsOf(found: Found): Promise<number[]> {
  const versions: number[] = [];
  for await (const { version } of found) versions.push(version);
  return versions;
}
