// Which rows and parts the columns select, in cases that the random questions of
// equivalence.test.ts rarely reach.
import { LOG_TIME, rowOf } from '../../../../testutils/fixtures/column-rows.ts';
import { parseQuery } from '../../../core/search/parse.ts';
import { answerFromColumns } from './answer-columns.ts';
import { sourceOf } from './format.ts';
import { type ColumnsSource, type Question } from './question.ts';
import { mayOverlap, timeBoundsOf } from './time-bounds.ts';
import { buildColumns } from './write/build.ts';

const SEED = 7;
const MARCH_1 = '2026-03-01T10:00:00Z';
const MARCH_3 = '2026-03-03T10:00:00Z';
const MARCH_5 = '2026-03-05T10:00:00Z';

/** The version of each event is its index. */
function columnsOf(events: readonly object[]): ColumnsSource {
  const rows = events.map((event, version) => rowOf(version, JSON.stringify(event)));
  return sourceOf(SEED, buildColumns(SEED, rows));
}

/** The versions that match, and those that the columns leave to the evaluator. */
function select(query: string, source: ColumnsSource) {
  const question: Question = {
    query: parseQuery(query),
    scope: { first: 0, end: Infinity },
    range: { time: 'log', bounds: {} },
    histories: new Map(),
    page: { sort: 'version', order: 'asc', limit: 100 },
  };
  const { matches, ask } = answerFromColumns(question, source);
  return { yes: matches.map(({ version }) => version), ask };
}

describe('a row that a term cannot decide', () => {
  // The columns cannot compare a time without a year.
  const source = columnsOf([
    { user: 'ann', at: MARCH_1 },
    { user: 'ann', at: MARCH_5 },
    { user: 'ann', at: 'Mar  4 10:00:00' },
    { user: 'bob', at: 'Mar  4 10:00:00' },
  ]);

  it('stays undecided under NOT', () => {
    expect(select('NOT at>=2026-03-03', source)).toEqual({ yes: [0], ask: [2, 3] });
  });

  it.each(['at>=2026-03-03 AND user:ann', 'user:ann AND at>=2026-03-03'])(
    'stays undecided in %s, unless the other term is false',
    (query) => {
      expect(select(query, source)).toEqual({ yes: [1], ask: [2] });
    },
  );
});

it('text matches the names of members, at any depth, as well as values', () => {
  const source = columnsOf([{ refund: 1 }, { order: { refund: 2 } }, { action: 'refund' }, { order: 3 }]);
  expect(select('refund', source)).toEqual({ yes: [0, 1, 2], ask: [] });
});

it('an OR of times applies every term', () => {
  const source = columnsOf([{ time: MARCH_1 }, { time: MARCH_3 }, { time: MARCH_5 }]);
  expect(select('time<2026-03-02 OR time>2026-03-04', source)).toEqual({ yes: [0, 2], ask: [] });
});

it.each([
  ['event', Date.parse(MARCH_1), Date.parse(MARCH_5)],
  ['log', LOG_TIME, LOG_TIME + 1_000],
] as const)('the bounds of a part include its earliest and latest %s time', (time, earliest, latest) => {
  const part = timeBoundsOf(columnsOf([{ time: MARCH_1 }, { time: MARCH_5 }]), new Map());
  const overlaps = (bounds: Question['range']['bounds']) =>
    mayOverlap(part, { range: { time, bounds }, histories: new Map() });
  expect(overlaps({ until: earliest })).toBe(true);
  expect(overlaps({ until: earliest - 1 })).toBe(false);
  expect(overlaps({ since: latest })).toBe(true);
  expect(overlaps({ since: latest + 1 })).toBe(false);
});
