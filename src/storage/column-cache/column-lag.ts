// The rule by which bulk appends wait for columns.
//
// A search must scan the new events that have no columns yet. These are the lag, which is measured
// in the seconds that their scan takes. There are two ways to keep it short: bulk appends wait, and
// builds become urgent, which means that they no longer wait for an idle core.
//
//   the node is     bulk appends wait    builds are urgent
//   searched        above 0.25 s         always
//   not searched    above 3 s            above 3.6 s
//
// Urgent builds are a last resort without searches, because their files are built again later.
// node/write/backpressure.ts delays the appends, and node/maintenance/columns.ts runs the builds.
import { STATE, type Content } from './column-file.ts';

/**
 * While the node is searched, the limit keeps searches quick. Otherwise it lets an import run at
 * full speed for as long as the first search would still end well within its timeout.
 */
const LAG_SECONDS_MAX = { searched: 0.25, unsearched: 3 };
/** A node counts as searched for so long after a search has scanned local events. */
const SEARCHED_MS = 10_000;
/** Waiting appends add little. If the lag still grows by this factor, the builder is starved. */
const STARVED_FACTOR = 1.2;
/** A larger event takes longer to scan, in proportion to its size. */
const EVENT_BYTES = 1536;
/** A search reads only the header of an event without a payload. */
const HEADER_COST = 1 / 8;

export interface ColumnLag {
  /** The events without columns, and their estimated `scanCostOf`. */
  readonly events: number;
  readonly scanCost: number;
  /** How many ordinary events a search scans in a second. */
  readonly scanRate: number;
  /** Since a search last scanned local events. Infinite if none has. */
  readonly sinceScanMs: number;
  /** True if the last build of a small file failed, or the disk had no room for it. */
  readonly isBuildFailing: boolean;
}

export interface ColumnPressure {
  /** Bulk appends should wait. */
  readonly isBehind: boolean;
  /** The missing columns cannot wait for an idle core. */
  readonly isUrgent: boolean;
}

export function pressureOf(lag: ColumnLag): ColumnPressure {
  const isSearched = lag.sinceScanMs < SEARCHED_MS;
  const seconds = (lag.events * lag.scanCost) / lag.scanRate;
  const secondsMax = isSearched ? LAG_SECONDS_MAX.searched : LAG_SECONDS_MAX.unsearched;
  const isStarved = seconds > STARVED_FACTOR * secondsMax;
  return {
    // Waiting does not help while builds fail.
    isBehind: seconds > secondsMax && !lag.isBuildFailing,
    isUrgent: isSearched || isStarved,
  };
}

/** The mean time to scan an event of this build, relative to an ordinary event. */
export function scanCostOf({ origin, table: { states } }: Content): number {
  const payloads = states.filter((state) => state === STATE.present).length;
  const ordinaryEvents = Math.max(payloads, origin.sourceBytes / EVENT_BYTES);
  return Math.max(HEADER_COST, ordinaryEvents / states.length);
}
