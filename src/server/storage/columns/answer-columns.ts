// Answers a question from columns alone. For each group, it narrows the rows to the scope and the
// time range, selects the matches, and adds them to the page or the statistics. A row that any of
// these steps cannot decide is left out entirely, and listed for `answerFromRows`.
import { bucketWidth } from '../../../core/search/folds.ts';
import { countValues } from './count-values.ts';
import { countFieldNames } from './field-names.ts';
import { Fields } from './fields.ts';
import { mayHaveTenant, readGroups, type GroupSummary } from './format.ts';
import { Group } from './group.ts';
import { AnswerMerger, timesOf } from './merge.ts';
import { boundsOf } from './numbers.ts';
import {
  type Checkpoint,
  type ColumnsAnswer,
  type ColumnsSource,
  type PageRequest,
  type Question,
  type Scope,
} from './question.ts';
import { type RowSet } from './row-set.ts';
import { rowTimes, type RowTimes } from './row-times.ts';
import { TENANT } from './schema.ts';
import { Selector } from './select.ts';

/** The `masked` versions, such as erased ones, influence nothing. Throws `DamagedColumns`. */
export function answerFromColumns(
  question: Question,
  source: ColumnsSource,
  masked: readonly number[] = [],
  checkpoint: Checkpoint = () => undefined,
): ColumnsAnswer {
  const { scope, page } = question;
  const merger = new AnswerMerger(question);
  const isWanted = (version: number) => page?.sort !== 'version' || !merger.followsPage({ version, time: 0 });
  const groups = readGroups(source).filter(({ header }) => mayBeInScope(header, scope));
  const ask: number[] = [];
  for (const stored of page?.order === 'desc' ? groups.reverse() : groups) {
    if (!isWanted(stored.header.first) && !isWanted(stored.header.end - 1)) continue;
    const group = new Group(stored, checkpoint);
    for (const row of answerGroup(question, group, masked, merger).list()) ask.push(group.versionOf(row));
  }
  return { ...merger.answer(), ask: ask.filter(isWanted).sort((a, b) => a - b) };
}

function mayBeInScope(group: GroupSummary, scope: Scope): boolean {
  return group.first < scope.end && group.end > scope.first && mayHaveTenant(group, scope.tenantId);
}

/** Returns the rows to ask. */
function answerGroup(
  question: Question,
  group: Group,
  masked: readonly number[],
  merger: AnswerMerger,
): RowSet {
  const { scope, range, histories, page, buckets, by = [], soughtFields = [] } = question;
  const { since = -Infinity, until = Infinity } = range.bounds;
  const usesTime = since > -Infinity || until < Infinity || Boolean(buckets) || page?.sort === 'time';
  // Log times cost nothing until they are read, and are never unknown.
  const times = rowTimes(group, usesTime ? range.time : 'log', histories);
  const candidates = rowsInScope(group, scope, masked, rowsInRange(group, times, since, until));
  if (candidates.isEmpty()) return group.none;
  if (scope.tenantId !== undefined || scope.label !== undefined) group.narrowTo(candidates);

  const fields = new Fields(group, histories);
  let rows = candidates.without(group.opaqueRows()).without(times.unknown);
  const sought = soughtFields.filter((field) => !merger.foundFields.has(field));
  for (const field of [...by, ...sought]) rows = rows.without(fields.unknownRows(field));
  const { yes: matches, ask } = new Selector(group, fields).select(question.query, rows);
  rows = rows.without(ask);

  if (question.listsFields) countFieldNames(group, rows, merger.fields);
  for (const field of sought) if (fields.occursIn(field, rows)) merger.foundFields.add(field);
  if (page) addToPage(page, group, matches, times, merger);
  else if (!matches.isEmpty()) {
    merger.count += matches.count();
    if (buckets) addToHistogram(pick(times.byRow(), matches.list()), buckets, merger);
    for (const counts of merger.by)
      counts.missing += countValues(group, fields, counts.field, matches, counts.values).count();
  }
  return candidates.without(rows);
}

/** Includes the rows whose time is unknown. */
function rowsInRange(group: Group, times: RowTimes, since: number, until: number): RowSet {
  // Event time is never after log time.
  if (group.header.latestLogTime < since) return group.none;
  if (times.latest < since || times.earliest > until) return times.unknown;
  if (times.earliest >= since && times.latest <= until) return group.all;
  return group.all.between(times.byRow(), since, until).or(times.unknown);
}

/** Includes the opaque rows that may have the label of the scope. */
function rowsInScope(group: Group, scope: Scope, masked: readonly number[], within: RowSet): RowSet {
  if (within.isEmpty()) return within;
  const { first, end, tenantId, label } = scope;
  let rows = within.and(group.rowsBetween(first, end));
  if (masked.length > 0) rows = rows.without(group.rowsOfVersions(masked));
  if (tenantId !== undefined) rows = group.rowsWhere([TENANT], { accepts: (id) => id === tenantId }, rows);
  return label === undefined ? rows : group.rowsWithLabel(label, rows).or(rows.and(group.opaqueRows()));
}

function addToPage(
  page: PageRequest,
  group: Group,
  matches: RowSet,
  times: RowTimes,
  merger: AnswerMerger,
): void {
  // Times mostly follow versions, so in this order few matches displace an earlier one.
  const rows = page.order === 'asc' ? matches.list() : matches.list().reverse();
  const timeOf = page.sort === 'time' && rows.length > 0 ? times.byRow() : undefined;
  for (let i = 0; i < rows.length; i++) {
    const match = { version: group.versionOf(rows[i]!), time: timeOf ? timeOf[rows[i]!]! : 0 };
    if (!merger.followsPage(match)) merger.addMatch(match);
    else if (page.sort === 'version') return;
  }
}

function pick(numbers: Float64Array, rows: Uint16Array): Float64Array {
  const picked = new Float64Array(rows.length);
  for (let i = 0; i < rows.length; i++) picked[i] = numbers[rows[i]!]!;
  return picked;
}

function countByBucket(times: Float64Array, start: number, widthMs: number, counts: Uint32Array): void {
  for (let i = 0; i < times.length; i++) counts[Math.floor((times[i]! - start) / widthMs)]!++;
}

function addToHistogram(times: Float64Array, bucketsMax: number, merger: AnswerMerger): void {
  const [earliest, latest] = boundsOf(times);
  const widthMs = bucketWidth(earliest, latest, bucketsMax);
  const start = Math.floor(earliest / widthMs) * widthMs;
  const counts = new Uint32Array(Math.floor((latest - start) / widthMs) + 1);
  countByBucket(times, start, widthMs, counts);
  const buckets = Array.from(counts, (count, i) => ({ start: start + i * widthMs, count }));
  for (const [time, count] of timesOf({ widthMs, buckets }, earliest, latest)) merger.addTime(time, count);
}
