// Decides how far a log may get ahead of its columns. A search scans the events without columns, so
// the lag is measured in the seconds that this takes.
import { STATE, type Content } from './column-file.ts';

/**
 * While the node is searched, the limit keeps searches quick. Otherwise it lets an import run at
 * full speed for as long as the first search would still end well within its timeout.
 */
const LAG_SECONDS_MAX = { searched: 0.25, unsearched: 3 };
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
  readonly isSearched: boolean;
}

export interface ColumnPressure {
  /** Bulk appends should wait. */
  readonly isBehind: boolean;
  /** The missing columns cannot wait for an idle core. */
  readonly isUrgent: boolean;
}

/** The mean time to scan an event of this build, relative to an ordinary event. */
export function scanCostOf({ origin, table: { states } }: Content): number {
  const payloads = states.filter((state) => state === STATE.present).length;
  return Math.max(HEADER_COST, Math.max(payloads, origin.sourceBytes / EVENT_BYTES) / states.length);
}

export function pressureOf({ events, scanCost, scanRate, isSearched }: ColumnLag): ColumnPressure {
  const seconds = (events * scanCost) / scanRate;
  const secondsMax = isSearched ? LAG_SECONDS_MAX.searched : LAG_SECONDS_MAX.unsearched;
  return { isBehind: seconds > secondsMax, isUrgent: isSearched || seconds > STARVED_FACTOR * secondsMax };
}
