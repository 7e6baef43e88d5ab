// What columns promise besides right answers: purges, damage, limits, and the work that they avoid.
import { rowOf, TENANT_IDS } from '../../../../testutils/fixtures/column-rows.ts';
import { type LabelRule } from '../../../core/protocol/label-rules/rule.ts';
import { parseQuery } from '../../../core/search/parse.ts';
import { answerFromColumns } from './answer-columns.ts';
import { answerFromRows } from './answer-rows.ts';
import { buildColumns, type BuildLimits } from './write/build.ts';
import { Counter, topValues } from './counts.ts';
import { decodeColumns, mayHaveWord } from '../../../../testutils/fixtures/decode-columns.ts';
import { filterColumns } from './write/filter.ts';
import { checkColumns, DamagedColumns, readGroups, sourceOf } from './format.ts';
import { type ColumnsSource, type Question, type Row } from './question.ts';
import { mayOverlap, timeBoundsOf } from './time-bounds.ts';

const SEED = 7;

function columnsOf(rows: readonly Row[], limits?: Partial<BuildLimits>): ColumnsSource {
  return sourceOf(SEED, buildColumns(SEED, rows, undefined, limits));
}

function questionOf(text: string, rest: Partial<Question> = {}): Question {
  const scope = { first: 0, end: Infinity };
  return {
    query: parseQuery(text),
    scope,
    range: { time: 'event', bounds: {} },
    histories: new Map(),
    ...rest,
  };
}

function listOf<Item>(length: number, make: (index: number) => Item): Item[] {
  return Array.from({ length }, (_, index) => make(index));
}

describe('a purge', () => {
  const secret = '{"diagnosis":{"code":"hepatitis"},"user":"zelda","msg":"ward=oncology"}';
  const rows = [
    rowOf(0, secret, { given: ['patient:quux'], tenantId: TENANT_IDS[1] }),
    rowOf(1, '{"time":"2026-03-01T10:00:00Z","user":"ann","msg":"port=22"}'),
    rowOf(5, 'bob logged in'),
  ];

  it('gives the bytes of a build that never saw the event', () => {
    expect(filterColumns(columnsOf(rows), 8, (version) => version > 0)).toEqual(
      buildColumns(8, rows.slice(1)),
    );
    expect(filterColumns(columnsOf(rows), 8, () => false)).toEqual(buildColumns(8, []));
  });

  it.each(['diagnosis', 'hepatitis', 'zelda', 'ward', 'patient', 'quux'])('removes "%s"', (word) => {
    const traces = (source: ColumnsSource) => [
      decodeColumns(source).texts.join().includes(word),
      mayHaveWord(source, word),
    ];
    const purged = filterColumns(columnsOf(rows), SEED, (version) => version > 0);
    expect(traces(columnsOf(rows))).toEqual([true, true]);
    expect(traces(sourceOf(SEED, purged))).toEqual([false, false]);
  });

  it('removes the names of an event that ran out of columns', () => {
    const source = columnsOf(rows, { tenantColumns: 3 });
    const purged = filterColumns(source, SEED, (version) => version > 0);
    expect(decodeColumns(source).texts).toContain('diagnosis');
    expect(decodeColumns(sourceOf(SEED, purged)).texts).not.toContain('diagnosis');
  });
});

describe('damage', () => {
  const bytes = buildColumns(SEED, [rowOf(0, JSON.stringify({ text: 'deflated '.repeat(50) }))]);

  it('is found in every byte', () => {
    for (const [at, byte] of bytes.entries())
      expect(() => decodeColumns(sourceOf(SEED, bytes.with(at, byte ^ 1)))).toThrow(DamagedColumns);
  });

  it('includes truncation, and the columns of other payloads', () => {
    checkColumns(sourceOf(SEED, bytes));
    expect(() => checkColumns(sourceOf(SEED + 1, bytes))).toThrow(DamagedColumns);
    for (const length of bytes.keys())
      expect(() => checkColumns(sourceOf(SEED, bytes.subarray(0, length)))).toThrow(DamagedColumns);
  });
});

describe.each(['eventTime', 'undetected'])('with a date rule for %s', (member) => {
  const rules: LabelRule[] = [
    { name: 'resource', pointer: '/resources/*/id', type: 'value' },
    { name: 'date', pointer: `/${member}`, type: 'date' },
  ];
  const eventOf = (day: number) =>
    JSON.stringify({
      [member]: `2026-03-0${day}T10:00:00Z`,
      resources: [{ id: 'all' }, { id: `r${day % 2}` }],
    });
  const until = (day: number) => ({ time: 'event', bounds: { until: Date.UTC(2026, 2, day) } }) as const;

  it.each([-1, 2, 9])('needs no payload if the rules were set at version %i', (version) => {
    const source = columnsOf(listOf(8, (i) => rowOf(i, eventOf(i + 1), { rules: i > version ? rules : [] })));
    const histories = new Map([[TENANT_IDS[0], [{ version, rules }]]]);
    const answer = answerFromColumns(
      questionOf('resource:r1', { histories, range: until(6), by: ['resource'] }),
      source,
    );
    expect(answer).toMatchObject({ ask: [], count: 3, by: [{ values: ['all', 'r1'], counts: [3, 3] }] });

    const bounds = timeBoundsOf(source, histories);
    expect(mayOverlap(bounds, { histories, range: until(1) })).toBe(false);
    expect(mayOverlap(bounds, { histories, range: until(2) })).toBe(true);
    expect(mayOverlap(bounds, { histories: new Map(), range: until(1) })).toBe(true);
  });
});

describe('limits', () => {
  it('keeps columns for other tenants when one has too many names', () => {
    const flood = listOf(10, (version) => {
      const members = listOf(1_000, (i) => `"name${version}_${i}":1`);
      return rowOf(version, `{${members.join()}}`, { tenantId: TENANT_IDS[1] });
    });
    const source = columnsOf([...flood, rowOf(10, '{"user":"ann"}')]);
    expect(answerFromColumns(questionOf('user=ann'), source)).toMatchObject({
      count: 1,
      ask: [4, 5, 6, 7, 8, 9],
    });
    const scope = { first: 0, end: 11, tenantId: TENANT_IDS[0] };
    const answer = answerFromColumns(questionOf('', { scope, listsFields: true }), source);
    expect(answer).toMatchObject({ ask: [], fields: { values: ['user'] } });
  });

  it('leaves huge and very deep events to the evaluator', () => {
    const nested = (depth: number) => `${'['.repeat(depth)}"ann"${']'.repeat(depth)}`;
    const rows = [rowOf(0, nested(3_000)), rowOf(1, nested(20_000)), rowOf(2, 'ann '.repeat(100_000))];
    const question = questionOf('ann', { by: ['a'], listsFields: true });
    expect(answerFromColumns(question, columnsOf(rows))).toMatchObject({ count: 1, ask: [1, 2] });
  });

  it('starts a new group when the memory is full, and takes no more rows when the file is full', () => {
    const rows = listOf(100, (i) => rowOf(i, `line ${i} ${'x'.repeat(1_000)}`));
    const source = columnsOf(rows, { memoryBytes: 50_000 });
    expect(readGroups(source).length).toBeGreaterThan(3);
    expect(answerFromColumns(questionOf('line'), source).count).toBe(100);
    const { count, ask } = answerFromColumns(
      questionOf('line'),
      columnsOf(rows, { memoryBytes: 50_000, fileBytes: 1 }),
    );
    expect([count, ask.length]).toEqual([readGroups(source)[0]!.header.rowCount, 0]);
  });

  it('holds more than 65,536 values in a column', () => {
    const rows = listOf(14, (row) =>
      rowOf(row, JSON.stringify({ n: listOf(5_000, (i) => 5_000 * row + i) })),
    );
    expect(answerFromColumns(questionOf('n IN (300, 69999)'), columnsOf(rows))).toMatchObject({
      count: 2,
      ask: [],
    });
  });

  it('keeps a frequent value that comes late, and says that counts are approximate', () => {
    const counter = new Counter(10_000);
    counter.add('early');
    expect(counter.result().isApproximate).toBe(false);
    for (let i = 0; i < 2_000; i++) counter.add(i >= 1_000 && i % 2 === 0 ? 'late' : `rare${i}`);
    const result = counter.result();
    expect(result.isApproximate).toBe(true);
    expect(result.values.length).toBeLessThan(200);
    expect(result.counts.reduce((sum, count) => sum + count, result.dropped)).toBe(2_001);
    expect(topValues(result, 1)[0]!.value).toBe('late');
  });

  it('stops between long values and between terms when the checkpoint throws', () => {
    const rows = listOf(100, (i) => rowOf(i, `${i} ${'a'.repeat(3_000)}`));
    const stopSoon =
      (calls = 0) =>
      () => {
        if (++calls > 50) throw new Error('deadline');
      };
    expect(() => answerFromColumns(questionOf('*aa*b'), columnsOf(rows), [], stopSoon())).toThrow('deadline');
    expect(() => answerFromRows(questionOf('*aa*b'), rows, stopSoon())).toThrow('deadline');
    expect(() => buildColumns(SEED, rows, stopSoon())).toThrow('deadline');
    const list = questionOf(`n IN (${listOf(100, String).join()})`);
    expect(() => answerFromRows(list, rows.slice(0, 1), stopSoon())).toThrow('deadline');
  });
});

it.each(['s1234', 'session=s1234', 'rejec*', 'took>1998', 'session IN (s1234, absent)'])(
  'reads few pages of text for %s',
  (text) => {
    const rows = listOf(2_000, (i) =>
      rowOf(i, `${i === 7 ? 'rejected' : 'accepted'} password, session=s${i} took=${i}`),
    );
    const source = columnsOf(rows, { pageChars: 500 });
    let reads = 0;
    const read = (offset: number, length: number) => {
      reads++;
      return source.read(offset, length);
    };
    expect(answerFromColumns(questionOf(text), { ...source, read })).toMatchObject({ count: 1, ask: [] });
    expect(reads).toBeLessThan(40);
  },
);

it.each([
  ['error="not authorized"', 'error: not authorized'],
  ['error:"NOT authorized"', 'error: not authorized'],
  ['user=ann', 'user=%61nn'],
  ['user=ann', 'USER=ann'],
  ['user:bob', String.raw`app {"user":{"names":"ann\nbob"}}`],
  ['message.user:bob', String.raw`app {"user":"ann\nbob"}`],
  ['user=ann NOT user=bob', 'user=ann msg="user=bob"'],
  ['user=ann', 'a=1 b=2 c=3 d=4 e=5 user=ann'],
])('finds %s in the line %s', (text, line) => {
  const source = columnsOf([rowOf(0, line), rowOf(1, 'error: not found')], { tenantColumns: 8 });
  expect(answerFromColumns(questionOf(text), source)).toMatchObject({ count: 1, ask: [] });
});

it.each(['event', 'log'] as const)('includes both ends of any range of %s time', (time) => {
  const rows = listOf(3, (version) => rowOf(version, '{}'));
  const source = columnsOf(rows);
  const edges = rows.flatMap((row) => [row.time - 1, row.time, row.time + 1]);
  for (const since of edges)
    for (const until of edges) {
      const { count } = answerFromColumns(
        questionOf('', { range: { time, bounds: { since, until } } }),
        source,
      );
      const inRange = rows.filter((row) => row.time >= since && row.time <= until);
      expect({ since, until, count }).toEqual({ since, until, count: inRange.length });
    }
});

it('counts an event once for a value, however it repeats the value', () => {
  const events = [
    'user=ann user=ann',
    'user=ann {"user":"ann"}',
    'login {"user":{"id":"ann","name":"ann"}}',
    '{"message":"user=ann user=ann"}',
    '{"message":"user=ann","log":"user=ann"}',
    '{"user":["ann","ann"]}',
    '{"user":"ann","user":"ann"}',
    '{"user":{"id":"ann","name":"ann"}}',
  ];
  for (const event of events)
    for (const given of [[], ['user:ann']]) {
      const { by } = answerFromColumns(
        questionOf('', { by: ['user'] }),
        columnsOf([rowOf(0, event, { given })]),
      );
      expect([event, topValues(by[0]!, 2)]).toEqual([event, [{ value: 'ann', count: 1 }]]);
    }
});

it('accounts for every value in merged counts, whichever counter has dropped some', () => {
  const sizes = [1_000, Infinity];
  for (const partBytes of sizes)
    for (const totalBytes of sizes) {
      const total = new Counter(totalBytes);
      for (const first of [0, 50]) {
        const part = new Counter(partBytes);
        for (let i = 0; i < 100; i++) part.add(`value${first + i}`);
        total.merge(part.result());
      }
      const { counts, dropped, isApproximate } = total.result();
      expect(counts.reduce((sum, count) => sum + count, dropped)).toBe(200);
      expect(isApproximate).toBe(Math.min(partBytes, totalBytes) < Infinity);
    }
});
