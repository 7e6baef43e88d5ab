// The node and the client share an evaluator, so their agreement says little about what a query
// means. Here jq decides. Each query is generated together with its filter, without the parser.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { findProgram } from '../../../testutils/e2e/harness/find-program.ts';
import { clientOf, withApi } from '../../../testutils/fixtures/api-client.ts';
import { describeUnless } from '../../../testutils/fixtures/prerequisites.ts';
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';

interface Question {
  readonly query: string;
  readonly filter: string;
}

/** Each definition is an intended difference, which the query reference lists. */
const DEFINITIONS = String.raw`
  def elements: if type == "array" then .[] | elements else . end;
  def member($name): elements | objects | .[$name];
  def leaves: .. | scalars | select(. != null);
  def is($value): tostring == ($value | tostring);
  def numeric: numbers, (strings | select(test("^-?[0-9]+(\\.[0-9]+)?$")) | tonumber);
`;

const NUMBERS = [0, 1, -1, 2.5, -0.5, 9, 10, 100];
const STRINGS = [
  '',
  'x',
  'X',
  'xy',
  'x y',
  'x*',
  '*',
  '10',
  '10.0',
  'true',
  'null',
  '"',
  '\\',
  '10.0.0.1',
  '10.0.0.0/8',
];
const SCALARS = [...NUMBERS, ...STRINGS, true, false];
const NAMES = ['a', 'b', 'c'];

function randomValue(random: Random, depth: number): unknown {
  if (random.chance(0.15)) return null;
  if (depth === 0 || random.chance(0.5)) return random.pick(SCALARS);
  if (random.chance(0.5)) return randomObject(random, depth - 1);
  return Array.from({ length: random.below(4) }, () => randomValue(random, depth - 1));
}

function randomObject(random: Random, depth: number): object {
  const names = NAMES.filter(() => random.chance(0.7));
  return Object.fromEntries(names.map((name) => [name, randomValue(random, depth)]));
}

function randomTerm(random: Random): Question {
  const path = random.pick([...NAMES, ...NAMES, 'a.b', 'b.a', 'a.b.c', 'missing']);
  const field = random.pick([path, `.${path}`]);
  const members = path.split('.').map((name) => `member("${name}")`);
  const any = (test: string) => `([${members.join(' | ')} | leaves | ${test}] | any)`;
  const [one, other] = [random.pick(SCALARS), random.pick(SCALARS)].map((value) => JSON.stringify(value));
  const low = random.pick(NUMBERS);
  const high = random.pick(NUMBERS);
  const operator = random.pick(['<', '<=', '>', '>=']);
  const isListed = any(`is(${one}) or is(${other})`);
  return random.pick([
    { query: `${field}=${one}`, filter: any(`is(${one})`) },
    { query: `${field}!=${one}`, filter: `${any(`is(${one})`)} | not` },
    { query: `${field} IN (${one}, ${other})`, filter: isListed },
    { query: `${field} NOT IN (${one}, ${other})`, filter: `${isListed} | not` },
    { query: `${field}:*`, filter: any('true') },
    { query: `${field}:x*`, filter: any('strings | test("^x"; "i")') },
    { query: `${field}${operator}${low}`, filter: any(`numeric ${operator} ${low}`) },
    {
      query: `${field}:[${low} TO ${high}]`,
      filter: `${any(`numeric >= ${low}`)} and ${any(`numeric <= ${high}`)}`,
    },
  ]);
}

function randomQuestion(random: Random, depth: number): Question {
  if (depth === 0 || random.chance(0.4)) return randomTerm(random);
  const operand = () => randomQuestion(random, depth - 1);
  const a = operand();
  const b = operand();
  const c = operand();
  return random.pick([
    { query: `NOT ${a.query}`, filter: `(${a.filter}) | not` },
    { query: `(${a.query} ${b.query})`, filter: `(${a.filter}) and (${b.filter})` },
    { query: `(${a.query} OR ${b.query})`, filter: `(${a.filter}) or (${b.filter})` },
    {
      query: `(${a.query} OR ${b.query} AND ${c.query})`,
      filter: `(${a.filter}) or (${b.filter}) and (${c.filter})`,
    },
  ]);
}

/** The positions of the events for which the filter is true. */
function selectWithJq(filter: string, events: readonly string[]): number[] {
  const program = `${DEFINITIONS} map(${filter}) | indices(true)`;
  const output = execFileSync('jq', ['--slurp', program], { input: events.join('\n'), encoding: 'utf8' });
  return JSON.parse(output) as number[];
}

/** Requires both the client and the node to select the events at these positions. */
function expectSelections(events: readonly string[], expected: ReadonlyMap<string, readonly number[]>) {
  return withApi({}, async (api) => {
    const client = clientOf(api);
    const { versions } = await client.addBulk(events);
    for (const [query, positions] of expected)
      for (const method of ['search', 'quickSearch'] as const) {
        const found = [];
        for await (const { version } of client[method](query, { tenant: null, order: 'asc' }))
          found.push(versions.indexOf(version));
        expect({ query, method, found }).toEqual({ query, method, found: positions });
      }
  });
}

describeUnless(!findProgram('jq') && 'needs jq')('compared with jq', () => {
  const seed = testSeed();

  it(
    `selects the same events for random queries (QED_SEED=${seed})`,
    async () => {
      const random = seededRandom(seed);
      const events = Array.from({ length: 120 }, () => JSON.stringify(randomObject(random, 3)));
      const questions = Array.from({ length: seedCount(120) }, () => randomQuestion(random, 2));
      const expected = new Map(questions.map(({ query, filter }) => [query, selectWithJq(filter, events)]));
      const selective = [...expected.values()].filter(({ length }) => length > 0 && length < events.length);
      expect(selective.length).toBeGreaterThan(expected.size / 2);
      await expectSelections(events, expected);
    },
    seedCount(120_000),
  );

  const reference = readFileSync('docs/reference/query.md', 'utf8');
  const rows = reference.matchAll(/^\| (.+) \| `(.+)` \| `(.+)` (matches|does not) \| `(.+)` /gm);

  it.each(Array.from(rows, (row) => row.slice(1)))(
    'differs as documented: %s',
    async (_rule, event, query, result, filter) => {
      const isMatch = result === 'matches';
      expect(selectWithJq(`try (${filter}) catch false`, [event])).toEqual(isMatch ? [] : [0]);
      await expectSelections([event], new Map([[query, isMatch ? [0] : []]]));
    },
  );
});
