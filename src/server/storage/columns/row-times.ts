// The time of each row, as `SearchedEvent.time` defines it. A group stores the time that is
// detected without rules. Under a date rule, the time comes from the column at the rule's pointer.
import { pointerTokens } from '../../../core/protocol/label-rules/rule.ts';
import { DATE_RULE, hasDateRule } from '../../../core/search/event.ts';
import { type TimeRange } from '../../../core/search/time.ts';
import { readTimestamp } from '../../../core/search/timestamp.ts';
import { ANY_VALUE } from './column.ts';
import { type Group } from './group.ts';
import { boundsOf } from './numbers.ts';
import { type RuleHistories } from './question.ts';
import { RowSet } from './row-set.ts';
import { divideByRules, type RuleContext } from './rules.ts';
import { TEXT } from './schema.ts';

export interface RowTimes {
  /** No known time is outside of these. */
  readonly earliest: number;
  readonly latest: number;
  /** The rows whose time only their payload can tell. */
  readonly unknown: RowSet;
  readonly byRow: () => Float64Array;
}

export function rowTimes(group: Group, kind: TimeRange['time'], histories: RuleHistories): RowTimes {
  const { header } = group;
  if (kind === 'log') return storedTimes(group, 'logTimes', header.earliestLogTime, header.latestLogTime);

  let times: Float64Array | undefined;
  let unknown = group.none;
  for (const ruled of divideByRules(group, histories, DATE_RULE)) {
    if (!hasDateRule(ruled.rules) && !hasDateRule(ruled.current)) continue;
    const columns = dateColumns(group, ruled);
    // The usual case: the rule names the member that is detected anyway.
    if (columns?.length === 1 && columns[0] === header.timeColumn) continue;
    // Rules do not apply to text.
    const rows = columns ? ruled.rows.without(group.rowsWhere([TEXT], ANY_VALUE, ruled.rows)) : ruled.rows;
    unknown = unknown.or(columns ? rows.and(group.opaqueRows()) : rows);
    times ??= group.times('detectedTimes').slice();
    // An event that was logged under a date rule never falls back to detection.
    if (hasDateRule(ruled.rules)) copyTimes(group.times('logTimes'), rows.list(), times);
    let dated = group.none;
    for (const column of columns ?? []) {
      const found = applyColumn(group, column, rows, times);
      // The first in the payload counts, and columns do not know which that is.
      unknown = unknown.or(dated.and(found));
      dated = dated.or(found);
    }
  }
  if (!times)
    return storedTimes(group, 'detectedTimes', header.earliestDetectedTime, header.latestDetectedTime);
  const [earliest, latest] = boundsOf(times);
  return { earliest, latest, unknown, byRow: () => times };
}

function storedTimes(
  group: Group,
  kind: 'logTimes' | 'detectedTimes',
  earliest: number,
  latest: number,
): RowTimes {
  return { earliest, latest, unknown: group.none, byRow: () => group.times(kind) };
}

/** Undefined if columns cannot follow one of the pointers. */
function dateColumns(group: Group, { rules, current }: RuleContext): number[] | undefined {
  const lists = [...rules, ...current]
    .filter(({ type }) => type === 'date')
    .map(({ pointer }) => group.schema().atPointer(pointerTokens(pointer)));
  return lists.every((list) => list !== undefined) ? [...new Set(lists.flat())] : undefined;
}

function copyTimes(from: Float64Array, rows: Uint16Array, to: Float64Array): void {
  for (let i = 0; i < rows.length; i++) to[rows[i]!] = from[rows[i]!]!;
}

/** Sets `times` from the first readable value of each row, and returns the rows that have one. */
function applyColumn(group: Group, number: number, within: RowSet, times: Float64Array): RowSet {
  const column = group.column(number);
  const { rows, codes } = column.entries();
  const statedTimes = column.times();
  const logTimes = group.times('logTimes');
  const dated = RowSet.create(times.length);
  let values: string[] | undefined;
  for (let i = 0; i < rows.length; i++) {
    const row = rows[i]!;
    if (!within.has(row) || dated.has(row)) continue;
    let stated = statedTimes[codes[i]!]!;
    if (Number.isNaN(stated)) {
      group.checkpoint();
      stated = readTimestamp((values ??= column.values(within))[codes[i]!]!, logTimes[row]) ?? NaN;
    }
    if (Number.isNaN(stated)) continue;
    times[row] = Math.min(stated, logTimes[row]!);
    dated.add(row);
  }
  return dated;
}
