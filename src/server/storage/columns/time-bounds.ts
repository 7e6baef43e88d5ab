// The times that a part of the log spans. They are small and reveal no names or values, so a node
// can keep them in memory, also after it has evicted the columns, and skip the part without I/O.
import { createHash } from 'node:crypto';
import { hasDateRule } from '../../../core/search/event.ts';
import { type RuleHistory } from '../../../core/search/rule-history.ts';
import { readGroups } from './format.ts';
import { Group } from './group.ts';
import { type Checkpoint, type ColumnsSource, type Question, type RuleHistories } from './question.ts';
import { rowTimes } from './row-times.ts';
import { DEFAULT_TENANT, historyOf } from './rules.ts';

type Span = readonly [earliest: number, latest: number];

/** Survives JSON. */
export interface TimeBounds {
  readonly log: Span;
  readonly event: Span;
  /** Identifies the date rules under which `event` holds. */
  readonly dateRules: string;
}

const EMPTY: Span = [Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER];
const digests = new WeakMap<RuleHistories, string>();

/** Without date rules, it reads only the headers of the groups. Throws `DamagedColumns`. */
export function timeBoundsOf(
  source: ColumnsSource,
  histories: RuleHistories,
  checkpoint?: Checkpoint,
): TimeBounds {
  let log = EMPTY;
  let event = EMPTY;
  for (const stored of readGroups(source)) {
    const { earliestLogTime, latestLogTime } = stored.header;
    const { earliest, latest, unknown } = rowTimes(new Group(stored, checkpoint), 'event', histories);
    log = join(log, [earliestLogTime, latestLogTime]);
    event = join(event, unknown.isEmpty() ? [earliest, latest] : [Number.MIN_SAFE_INTEGER, latestLogTime]);
  }
  return { log, event, dateRules: digestOfDateRules(histories) };
}

/** False only if no event of the part is in the range. */
export function mayOverlap(
  bounds: TimeBounds,
  { range, histories }: Pick<Question, 'range' | 'histories'>,
): boolean {
  const { since = -Infinity, until = Infinity } = range.bounds;
  const isValid = range.time === 'log' || bounds.dateRules === digestOfDateRules(histories);
  // Under any rules, event time is never after log time.
  const [earliest, latest] = isValid ? bounds[range.time] : [-Infinity, bounds.log[1]];
  return earliest <= until && latest >= since;
}

function join(a: Span, b: Span): Span {
  return [Math.min(a[0], b[0]), Math.max(a[1], b[1])];
}

/** Covers only the changes that affect the date rules of some tenant. */
export function digestOfDateRules(histories: RuleHistories): string {
  if (digests.has(histories)) return digests.get(histories)!;
  const inherited = dateChanges(historyOf(histories, DEFAULT_TENANT));
  const hash = createHash('sha256').update(inherited);
  for (const tenantId of [...histories.keys()].sort()) {
    const own = dateChanges(historyOf(histories, tenantId));
    if (own !== inherited) hash.update(tenantId + own);
  }
  const digest = hash.digest('hex');
  digests.set(histories, digest);
  return digest;
}

function dateChanges(history: RuleHistory): string {
  const changes = history.map(({ version, rules }) => ({
    version,
    pointers: JSON.stringify(rules.filter((rule) => hasDateRule([rule])).map(({ pointer }) => pointer)),
  }));
  return JSON.stringify(changes.filter(({ pointers }, i) => pointers !== (changes[i - 1]?.pointers ?? '[]')));
}
