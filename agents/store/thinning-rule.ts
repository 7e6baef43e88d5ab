// The rule by which a snapshot store is thinned. Stores apply it, and agents hold them to it:
//
//   A snapshot may be deleted once the store has `RECENT_SNAPSHOTS` later ones, and one of those is
//   of the same period.
//
// The rule reads no clock, so both sides agree, and no timestamp can make a snapshot old.
import { type Snapshot } from '../../src/core/protocol/proofs/proof.ts';

/** Number of newest snapshots that are never thinned: 55 hours at one snapshot a second. */
export const RECENT_SNAPSHOTS = 200_000;

const PERIOD_MS = 3_600_000;
/** Without this limit, a log could stop its clock and have all its past thinned to one snapshot. */
const PERIOD_VERSIONS = 65_536;

export type Position = Pick<Snapshot, 'version' | 'time'>;

/** Names the period of a snapshot: an hour of log time, split at every 65,536th version. */
export function periodOf({ version, time }: Position): string {
  return `${Math.floor(time / PERIOD_MS)} ${Math.floor(version / PERIOD_VERSIONS)}`;
}
