// Holds the answers from columns, and from a scan, equal to those of the evaluator.
import {
  digestOf,
  FIELDS,
  LABELS,
  LOG_TIME,
  randomPayload,
  randomQuery,
  randomRules,
  rowOf,
  several,
  TENANT_IDS,
} from '../../../../testutils/fixtures/column-rows.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { evaluate } from '../../../core/search/evaluate.ts';
import { SearchedEvent } from '../../../core/search/event.ts';
import { Histogram, ValueCounter } from '../../../core/search/folds.ts';
import { effectiveHistory, rulesAt, type RuleHistory } from '../../../core/search/rule-history.ts';
import { rangeMatcher } from '../../../core/search/time.ts';
import { answerFromColumns } from './answer-columns.ts';
import { answerFromRows } from './answer-rows.ts';
import { buildColumns } from './write/build.ts';
import { topValues } from './counts.ts';
import { fieldNamesOf } from './field-names.ts';
import { filterColumns } from './write/filter.ts';
import { sourceOf } from './format.ts';
import { AnswerMerger } from './merge.ts';
import { type Answer, type Match, type Question, type Row, type RuleHistories } from './question.ts';
import { mayOverlap, timeBoundsOf } from './time-bounds.ts';

const VERSIONS = 150;

interface Logged extends Row {
  readonly tenantId: string;
  readonly event: SearchedEvent;
}

function randomHistories(random: Random): RuleHistories {
  const histories = new Map<string, RuleHistory>();
  for (const tenantId of TENANT_IDS) {
    const versions = [-1, 40, 41, 100, VERSIONS].filter(() => random.chance(0.4));
    if (random.chance(0.6))
      histories.set(
        tenantId,
        versions.map((version) => ({ version, rules: randomRules(random) })),
      );
  }
  return histories;
}

function randomLog(random: Random, histories: RuleHistories): Logged[] {
  const versions = [...Array(VERSIONS).keys()].filter(() => random.chance(0.95));
  return versions.map((version) => {
    const tenantId = random.pick(TENANT_IDS);
    const history = effectiveHistory(histories.get(tenantId) ?? [], histories.get(TENANT_IDS[0]) ?? []);
    const rules = rulesAt(history, version);
    const given = LABELS.filter(() => random.chance(0.08));
    const row = rowOf(version, randomPayload(random), { tenantId, given, rules });
    const data = { ...row, kind: KIND.client, decodedHeader: decodeHeader(row.header) };
    const event = new SearchedEvent(data, { rules, current: rulesAt(history, Infinity), digestOf });
    return { ...row, tenantId, event };
  });
}

function randomQuestion(random: Random, histories: RuleHistories): Question {
  const sometimes = <Value>(value: Value) => (random.chance(0.2) ? value : undefined);
  const time = () =>
    random.chance(0.5)
      ? Date.UTC(2026, 2, 1 + random.below(5), 10)
      : LOG_TIME + 1_000 * random.below(VERSIONS);
  const common: Question = {
    query: randomQuery(random),
    scope: {
      first: sometimes(random.below(VERSIONS)) ?? 0,
      end: sometimes(random.below(VERSIONS)) ?? VERSIONS,
      tenantId: sometimes(random.pick(TENANT_IDS)),
      label: sometimes(random.pick(LABELS)),
    },
    range: {
      time: random.chance(0.2) ? 'log' : 'event',
      bounds: { since: sometimes(time()), until: sometimes(time()) },
    },
    histories,
  };
  const fields = () => [...new Set(several(random, 2, () => random.pick(FIELDS)))];
  if (random.chance(0.7))
    return {
      ...common,
      by: fields(),
      soughtFields: fields(),
      buckets: sometimes(2 + random.below(30)),
      listsFields: random.chance(0.2),
    };
  const sort = random.pick(['version', 'time'] as const);
  const order = random.pick(['asc', 'desc'] as const);
  const after = sometimes({ version: random.below(VERSIONS), time: sort === 'time' ? time() : 0 });
  return { ...common, page: { sort, order, limit: 1 + random.below(20), after } };
}

function countAll(lists: readonly Iterable<string>[]) {
  const counter = new ValueCounter();
  for (const list of lists) counter.add(list);
  return counter.result().values;
}

function expectedOf(question: Question, log: readonly Logged[]) {
  const { query, scope, range, page, by = [], soughtFields = [], buckets } = question;
  const isInRange = rangeMatcher(range);
  const visible = log
    .filter(({ version, event }) => version >= scope.first && version < scope.end && isInRange(event))
    .filter(({ tenantId }) => tenantId === (scope.tenantId ?? tenantId))
    .filter(({ event }) => scope.label === undefined || event.carries(scope.label));
  const matches = visible.filter(({ event }) => evaluate(query, event));
  const timeOf = ({ time, event }: Logged) => (range.time === 'log' ? time : event.time());
  if (page) {
    const compare = (a: Match, b: Match) =>
      (page.order === 'asc' ? 1 : -1) * (a.time - b.time || a.version - b.version);
    return matches
      .map((row) => ({ version: row.version, time: page.sort === 'time' ? timeOf(row) : 0 }))
      .filter((match) => !page.after || compare(match, page.after) > 0)
      .sort(compare)
      .slice(0, page.limit);
  }
  const histogram = new Histogram(buckets ?? 0);
  if (buckets) for (const row of matches) histogram.add(timeOf(row));
  return {
    count: matches.length,
    by: by
      .map((field) => matches.map(({ event }) => event.values(field)))
      .map((lists) => ({ top: countAll(lists), missing: lists.filter(({ length }) => length === 0).length })),
    histogram: histogram.result(),
    fields: countAll(question.listsFields ? visible.map(({ event }) => fieldNamesOf(event)) : []),
    found: soughtFields.filter((field) => visible.some(({ event }) => event.values(field).length > 0)).sort(),
    undecided: visible
      .filter(({ event }) => evaluate(query, event) === undefined)
      .map(({ version }) => version),
  };
}

function merged(question: Question, answers: readonly Answer[]) {
  const merger = new AnswerMerger(question);
  for (const answer of answers) merger.add(answer);
  const { matches, count, by, fields, foundFields, undecided } = merger.answer();
  if (question.page) return matches;
  return {
    count,
    by: by.map((counts) => ({ top: topValues(counts, Infinity), missing: counts.missing })),
    histogram: merger.histogram(),
    fields: topValues(fields, Infinity),
    found: foundFields.toSorted(),
    undecided,
  };
}

it.each(seedList(8))('columns and scans answer as the evaluator does, with seed %i', (seed) => {
  const random = seededRandom(seed);
  const histories = randomHistories(random);
  const log = randomLog(random, histories);
  // The first three seeds cover every value, and later ones combine them at random.
  const limitOf = (values: readonly number[]) => values[seed - 1] ?? random.pick(values);
  const limits = {
    memoryBytes: limitOf([10_000, 100_000, Infinity]),
    payloadBytes: limitOf([200, Infinity]),
    tenantColumns: limitOf([100, 4_096]),
    sharedBytes: limitOf([Infinity, 0, 60_000]),
    pageChars: limitOf([1, 30, 10_000]),
  };
  const built = sourceOf(seed, buildColumns(seed, log, undefined, limits));
  const erased = several(random, 10, () => random.below(VERSIONS));
  const purged = sourceOf(
    0,
    filterColumns(built, 0, (version) => !erased.includes(version)),
  );
  const bounds = timeBoundsOf(built, random.chance(0.7) ? histories : randomHistories(random));
  const readable = log.filter(({ version }) => !erased.includes(version));

  for (let i = 0; i < 50; i++) {
    const question = randomQuestion(random, histories);
    const answer = random.chance(0.7)
      ? answerFromColumns(question, built, erased)
      : answerFromColumns(question, purged);
    const asked = log.filter(({ version }) => answer.ask.includes(version));
    const expected = expectedOf(question, readable);
    // The key shows the question in a failure.
    const key = JSON.stringify(question);
    expect({ [key]: merged(question, [answer, answerFromRows(question, asked)]) }).toEqual({
      [key]: expected,
    });
    const scanned = mayOverlap(bounds, question) ? readable : [];
    expect({ [key]: merged(question, [answerFromRows(question, scanned)]) }).toEqual({ [key]: expected });
  }
});
