// What hostile events cost in the columns, and in the searches of others. The tests count bytes,
// reads and checkpoints, so they do not depend on the speed of the machine.
import { rowOf, TENANT_IDS } from '../../../../testutils/fixtures/column-rows.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import { parseQuery } from '../../../core/search/parse.ts';
import { answerFromColumns } from './answer-columns.ts';
import { buildColumns } from './write/build.ts';
import { filterColumns } from './write/filter.ts';
import { readGroups, sourceOf } from './format.ts';
import { type Question, type Row, type Scope } from './question.ts';

const SEED = 7;
const [, VICTIM, ATTACKER] = TENANT_IDS;

function listOf<Item>(length: number, make: (index: number) => Item): Item[] {
  return Array.from({ length }, (_, index) => make(index));
}

/** Each structure makes a payload with one part for each of the distinct words. */
const STRUCTURES: Record<string, (words: string[]) => string> = {
  members: (words) => `{${words.map((word) => `"${word}":1`).join()}}`,
  elements: (words) => JSON.stringify(words),
  objects: (words) => JSON.stringify(words.map((word) => ({ [word]: 'ann' }))),
  times: (words) => JSON.stringify(['2026-03-01T10:00:00Z', ...words]),
  'deep objects': (words) =>
    `${words.map((word) => `{"${word}":1,"a":`).join('')}1${'}'.repeat(words.length)}`,
  'deep arrays': (words) => `${'[1,'.repeat(words.length)}1${']'.repeat(words.length)}`,
  pairs: (words) => JSON.stringify(words.map((word) => `k${word}=1`).join(' ')),
  'overlapping pairs': (words) => JSON.stringify(`a=b=c=d=e=f=g=user=${words.join('-')}`),
  escapes: (words) => JSON.stringify(words.map((word) => `${word}%2541${word}%41`).join(' ')),
  'a long name': (words) => `{"${words.join(' ')}":1}`,
};

/** Each wrapper puts JSON into a larger payload. */
const WRAPPERS: Record<string, (json: string) => string> = {
  alone: (json) => json,
  'in a searched member': (json) => `{"user":${json}}`,
  'in a line': (json) => `x {"user":${json}}`,
  'in a nested line': (json) => JSON.stringify({ log: JSON.stringify({ msg: json }) }),
  'below a long name': (json) => `{"${'語'.repeat(490)}":${json}}`,
  'below a long name in a line': (json) => `x {"${'語'.repeat(490)}":${json}}`,
  'below a name that is not offered': (json) => `x {"1${'語'.repeat(490)}":${json}}`,
  'below escapes in a line': (json) => `x {"k${String.raw`\u0001`.repeat(30)}":${json}}`,
};

/** Events with different numbers have different words. */
const wordsOf = (count: number, event = 0) => listOf(count, (i) => (event * count + i).toString(36));

/** With all sections inflated. */
function plainSizeOf(file: Uint8Array): number {
  let bytes = file.length;
  for (const { header, section } of readGroups(sourceOf(SEED, file))) {
    const trailerBytes = 5;
    bytes -= header.sectionBytes;
    for (let i = 0; i < header.sectionCount; i++) bytes += section(i).length + trailerBytes;
  }
  return bytes;
}

const QUESTIONS: [query: string, rest: Partial<Question>][] = [
  ['', { buckets: 10 }],
  ['', { listsFields: true, soughtFields: ['absent'] }],
  ['', { by: ['user', '.user', 'port'] }],
  ['ann', { page: { sort: 'time', order: 'desc', limit: 5 } }],
  ['*n*', {}],
  ['user>0 OR port=22', {}],
];

function search(file: Uint8Array, scope: Partial<Scope>, questions = QUESTIONS) {
  const cost = { bytes: 0, reads: 0, checkpoints: 0 };
  const read = (offset: number, length: number) => {
    cost.bytes += length;
    cost.reads++;
    return file.subarray(offset, offset + length);
  };
  const answers = questions.map(([query, rest]) => {
    const question: Question = {
      query: parseQuery(query),
      scope: { first: 0, end: Infinity, ...scope },
      range: { time: 'event', bounds: {} },
      histories: new Map(),
      ...rest,
    };
    return answerFromColumns(question, { seed: SEED, read }, [], () => cost.checkpoints++);
  });
  return { answers, cost };
}

const ORDINARY = [0, 3, 999].map((version) =>
  rowOf(version, '{"user":"ann","msg":"port=22"}', { tenantId: VICTIM, given: ['mine'] }),
);

function amongOrdinary(payloads: readonly string[], tenantId: string): Row[] {
  const hostile = payloads.map((payload, i) => rowOf(2 * i + 2, payload, { tenantId }));
  return [...ORDINARY, ...hostile].sort((a, b) => a.version - b.version);
}

describe.each(Object.entries(STRUCTURES))('an event with %s', (_, structure) => {
  it.each(Object.entries(WRAPPERS))('adds a small multiple of its size %s', (_where, wrap) => {
    const row = rowOf(1_000, wrap(structure(wordsOf(250))), { tenantId: VICTIM });
    const added =
      plainSizeOf(buildColumns(SEED, [...ORDINARY, row])) - plainSizeOf(buildColumns(SEED, ORDINARY));
    // The worst case is a new column for every few bytes.
    expect(added / row.payload.length).toBeLessThan(24);
  });

  it.each([
    [ATTACKER, { tenantId: VICTIM }],
    [VICTIM, { tenantId: VICTIM, label: 'mine' }],
  ])('of tenant %s adds little work to a search of %j in the same group', (tenantId, scope) => {
    const payloads = Object.values(WRAPPERS).map((wrap) => wrap(structure(wordsOf(100))));
    const rows = amongOrdinary(payloads, tenantId);
    const alone = search(buildColumns(SEED, ORDINARY), scope).cost;
    const beside = search(buildColumns(SEED, rows, undefined, { sharedBytes: Infinity }), scope).cost;
    expect(beside.reads).toBeLessThan(2 * alone.reads);
    expect(beside.checkpoints).toBeLessThan(2 * alone.checkpoints);
  });
});

it.each(seedList(6))('charges a search nothing for what exceeds a quota, with seed %i', (seed) => {
  const random = seededRandom(seed);
  const payloads = listOf(60, (event) => {
    const structure = random.pick(Object.values(STRUCTURES));
    return random.pick(Object.values(WRAPPERS))(structure(wordsOf(1 + random.below(80), event)));
  });
  const sharedBytes = 100_000;
  const fileOf = (count: number) =>
    buildColumns(SEED, amongOrdinary(payloads.slice(0, count), ATTACKER), undefined, { sharedBytes });
  const scope = { tenantId: VICTIM };
  const alone = search(fileOf(0), scope);
  const some = search(fileOf(30), scope);
  expect(some.answers).toEqual(alone.answers);
  expect((some.cost.bytes - alone.cost.bytes) / QUESTIONS.length).toBeLessThan(sharedBytes);

  const all = fileOf(60);
  expect(search(all, scope)).toEqual(some);
  const purged = filterColumns(sourceOf(SEED, all), SEED, (version) => version !== 100);
  expect(search(purged, scope)).toEqual(some);
});

it('reads only the header of the group of another tenant', () => {
  const rows = amongOrdinary([STRUCTURES['members']!(wordsOf(1_000))], ATTACKER);
  const readsOf = (some: Row[]) => search(buildColumns(SEED, some), { tenantId: VICTIM }).cost.reads;
  expect(readsOf(rows)).toBe(readsOf(ORDINARY) + QUESTIONS.length);
});

it('finds opaque rows without reading shapes', () => {
  const shapes = listOf(50, (i) => `{"name${i}":1}`);
  const file = buildColumns(SEED, amongOrdinary([...shapes, 'x'.repeat(70_000)], ATTACKER), undefined, {
    pageChars: 1,
  });
  expect(search(file, { tenantId: VICTIM }, [['', {}]]).cost.reads).toBeLessThan(shapes.length / 2);
});

it.each([1, 100])('keeps the ordinary events of %i tenants in one group', (tenants) => {
  const rows = listOf(500, (i) =>
    rowOf(i, `{"user":"u${i}"}`, { tenantId: `${100 + (i % tenants)}`.padEnd(32, '0') }),
  );
  expect(
    readGroups(sourceOf(SEED, buildColumns(SEED, rows, undefined, { sharedBytes: 10_000 }))),
  ).toHaveLength(1);
});

it.each([
  ['asc', [0, 2]],
  ['desc', [999, 6]],
] as const)('fills a page in %s order from groups that interleave', (order, versions) => {
  const file = buildColumns(SEED, amongOrdinary(['a', 'b', 'c'], ATTACKER), undefined, { sharedBytes: 0 });
  const [answer] = search(file, {}, [['', { page: { sort: 'version', order, limit: 2 } }]]).answers;
  expect(answer!.matches.map(({ version }) => version)).toEqual(versions);
});
