// The system events of a gap, according to a state snapshot. Nothing proves them, but without its
// tenant secret and retention policies no later event could be verified. They give the signing key
// no new power over a copy: it could log the same policy, and a gap never replaces intact entries.
import { QedError } from '../../../core/base/errors.ts';
import { systemEventsIn } from '../../state/snapshot/rows.ts';
import { type SystemRow } from '../../state/system-rows.ts';
import { describeGaps, gapAt } from '../../storage/sealed/gaps.ts';
import { type Contents } from '../manifest.ts';
import { readSnapshotParts } from '../snapshots.ts';
import { type ObjectStore } from '../store/object-store.ts';

/** Throws unless a restore could get past the gaps, which needs a later snapshot. */
export function snapshotAfterGaps({ name }: ObjectStore, { lost, snapshots }: Contents) {
  const snapshot = snapshots.findLast(({ size }) => lost.every(({ end }) => end < size));
  if (snapshot || lost.length === 0) return snapshot;
  throw new QedError('busy', `cannot copy ${name}: ${describeGaps(lost)}, and no state snapshot follows`, {
    hint: 'The leader publishes a state snapshot within seconds. Start the leader, and repeat the command.',
  });
}

/** Ascending. */
export async function lostSystemEvents(store: ObjectStore, archive: Contents): Promise<SystemRow[]> {
  const events: SystemRow[] = [];
  const parts = readSnapshotParts(store, snapshotAfterGaps(store, archive)?.parts ?? []);
  for await (const event of systemEventsIn(parts)) if (gapAt(archive.lost, event.version)) events.push(event);
  return events.sort((a, b) => a.version - b.version);
}
