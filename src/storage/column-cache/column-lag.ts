// Decides how far a log may get ahead of its columns. A search scans the events without columns, so
// the lag is measured in the seconds that this takes.

/**
 * While the node is searched, the limit keeps searches quick. Otherwise it lets an import run at
 * full speed for as long as the first search would still end well within its timeout.
 */
const LAG_SECONDS_MAX = { searched: 0.25, unsearched: 3 };
/** Waiting appends add little. If the lag still grows by this factor, the builder is starved. */
const STARVED_FACTOR = 1.2;
/** A larger event takes longer to scan, in proportion to its size. */
const EVENT_BYTES = 1536;

export interface ColumnLag {
  /** The events without columns, and their estimated mean size. */
  readonly events: number;
  readonly eventBytes: number;
  /** How many events a search scans in a second. */
  readonly scanRate: number;
  readonly isSearched: boolean;
}

export interface ColumnPressure {
  /** Bulk appends should wait. */
  readonly isBehind: boolean;
  /** The missing columns cannot wait for an idle core. */
  readonly isUrgent: boolean;
}

export function pressureOf({ events, eventBytes, scanRate, isSearched }: ColumnLag): ColumnPressure {
  const seconds = (events * Math.max(1, eventBytes / EVENT_BYTES)) / scanRate;
  const secondsMax = isSearched ? LAG_SECONDS_MAX.searched : LAG_SECONDS_MAX.unsearched;
  return { isBehind: seconds > secondsMax, isUrgent: isSearched || seconds > STARVED_FACTOR * secondsMax };
}
