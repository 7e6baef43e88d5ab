// The rule by which bulk appends wait for columns.
//
// A search must scan the new events that have no columns yet. These are the lag, which is measured
// in the seconds that their scan takes. Small files follow the log at all times, so the lag is
// short when the first search arrives. If they cannot keep up, bulk appends wait.
//
// runtime/write/backpressure.ts delays the appends, and runtime/maintenance/columns.ts runs the
// builds.
import { STATE, type Content } from './column-file.ts';

/** The estimate assumes idle cores. During an import, the scan takes several times as long. */
const LAG_SECONDS_MAX = 0.25;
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
  /** True if the last build of a small file failed, or the disk had no room for it. */
  readonly isBuildFailing: boolean;
}

export function isBehind({ events, scanCost, scanRate, isBuildFailing }: ColumnLag): boolean {
  // Waiting does not help while builds fail.
  return (events * scanCost) / scanRate > LAG_SECONDS_MAX && !isBuildFailing;
}

/** The mean time to scan an event of this build, relative to an ordinary event. */
export function scanCostOf({ origin, table: { states } }: Content): number {
  const payloads = states.filter((state) => state === STATE.present).length;
  const ordinaryEvents = Math.max(payloads, origin.sourceBytes / EVENT_BYTES);
  return Math.max(HEADER_COST, ordinaryEvents / states.length);
}
