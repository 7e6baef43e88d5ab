// Compares the node's answer with the complete search. Only a specific row that the node omitted
// fails verification; the client has already rejected any row that it falsified. The log can change
// between the two searches, which must never raise an alarm, so counts that differ are only shown.
import { QedError } from '../../core/base/errors.ts';
import { type QuickStatus, type SearchStatus } from '../../client/search/api.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { byTime, type Timed } from '../../core/search/time-order.ts';
import { formatCount, formatNumber } from '../shared/format.ts';

/** What one page of the node asserts: no readable event matches in its range, except its rows. */
export interface Claim {
  /** The version of the node's snapshot, which fixes the label rules. */
  readonly at: number;
  /** The first and last version of the range. */
  readonly from: number;
  readonly to: number;
  /** If the page is sorted by time and has a successor, the range ends at its last row. */
  readonly end?: Timed & { readonly order: 'asc' | 'desc' };
  readonly versions: ReadonlySet<number>;
}

type Row = Pick<Match, 'version' | 'searchTime' | 'payloadStatus' | 'expiresAt'>;

export interface NodePage {
  /** The node's rows, in the order of the request. */
  readonly events: readonly Timed[];
  /** True if the node reports no match after `events`. */
  readonly isLast: boolean;
  readonly status: Pick<QuickStatus, 'searched' | 'snapshotVersion' | 'isSameLanguage' | 'unsearched'>;
}

/** Tolerated clock difference: the node expires payloads by its own clock. */
const CLOCK_SKEW_MS = 3_600_000;

/**
 * What a page of the node asserts. Undefined if an honest node can lack a match: it reads the query
 * in another language version, or admits that it lacks a payload, which may be refilled. `order` is
 * the sort order of a first page by time.
 */
export function claimOf(
  { events: rows, isLast, status }: NodePage,
  order?: 'asc' | 'desc',
): Claim | undefined {
  const { searched, snapshotVersion: at, isSameLanguage, unsearched } = status;
  if (!isSameLanguage || unsearched.withheld > 0) return undefined;
  const versions = new Set(rows.map(({ version }) => version));
  if (!order) return { at, ...searched, versions };
  const all = { at, from: 0, to: at, versions };
  const last = rows.at(-1);
  if (isLast) return all;
  return last && { ...all, end: { version: last.version, searchTime: last.searchTime, order } };
}

/** True if the claim denies this match. A contradiction is no proof yet: see `rejectOmission`. */
export function contradicts({ from, to, end, versions }: Claim, match: Row, now: number): boolean {
  const { version, payloadStatus, expiresAt = 0 } = match;
  if (version < from || version > to || versions.has(version)) return false;
  if (end && byTime(end.order)(match, end) > 0) return false;
  // One node may serve what another has expired.
  const mayHaveExpired = expiresAt > 0 && expiresAt <= now + CLOCK_SKEW_MS;
  return payloadStatus === 'present' && !mayHaveExpired;
}

/**
 * Throws if the node has omitted one of `matches`. They must be read after the claim was made: an
 * erasure is final, so a payload that is readable now was not erased then. New label rules can
 * change what a field means in older events, and so void the claim.
 */
export function rejectOmission(
  claim: Claim,
  matches: readonly Row[],
  { rulesChangedAt = -1 }: Pick<SearchStatus, 'rulesChangedAt'>,
  now: number,
): void {
  const omitted = matches.find((match) => contradicts(claim, match, now));
  if (!omitted || rulesChangedAt > claim.at) return;
  throw new QedError(
    'query-mismatch',
    `the node omitted version ${omitted.version} from its quick result, although the complete search proves that it matches`,
    { hint: 'The node may be hiding events. Include this version in your report.' },
  );
}

export interface NodeCount {
  /** The number of readable matches. */
  readonly count: number;
  readonly status: Pick<QuickStatus, 'snapshotVersion' | 'isSameLanguage' | 'unsearched'>;
}

/** The totals of a complete search of the same versions. */
export interface ProvenCount extends Pick<SearchStatus, 'unknown' | 'unreadableMatches' | 'rulesChangedAt'> {
  readonly count: number;
  /**
   * The number of matches that only the index has counted. Whether they have a payload is not
   * known.
   */
  readonly unreadMatches: number;
}

/** A sentence about the node's answer, shown below the verdict. */
export interface Remark {
  readonly text: string;
  readonly isWarning: boolean;
}

/**
 * Explains why the two counts differ. Undefined if they agree, apart from events without a payload
 * that match by label.
 */
export function compareCounts(node: NodeCount, proven: ProvenCount): Remark | undefined {
  const surplus = proven.count - proven.unreadableMatches - node.count;
  if (surplus === 0 || node.count === proven.count) return undefined;
  const cause = honestCause(surplus, node, proven);
  const counts = `The node counted ${formatCount(node.count, 'event')}, but the complete search proves ${formatNumber(proven.count)}.`;
  return {
    text: `${counts} ${cause ?? 'No change of the log explains this: report it to the operator.'}`,
    isWarning: cause === undefined,
  };
}

/** `surplus` is the number of readable matches beyond the node's count. */
function honestCause(surplus: number, { status }: NodeCount, proven: ProvenCount): string | undefined {
  const { erased, expired, notStored, withheld } = status.unsearched;
  if (!status.isSameLanguage) return 'The node uses another version of the query language.';
  if ((proven.rulesChangedAt ?? -1) > status.snapshotVersion)
    return 'The label rules have changed in between.';
  if (surplus < 0)
    return -surplus <= proven.unknown + proven.unreadableMatches
      ? 'Payloads may have been erased or have expired in between.'
      : undefined;
  return surplus <= withheld + expired + Math.min(proven.unreadMatches, erased + notStored)
    ? 'The node reported events that it could not search.'
    : undefined;
}
