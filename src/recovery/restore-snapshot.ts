// Begins a restore with the newest intact state snapshot of the archive, if it has one.
import { openSnapshots } from '../archive/snapshots.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';
import { QedError } from '../base/errors.ts';
import { type Verifier } from '../crypto/vkey.ts';
import {
  completeSnapshot,
  prepareTarget,
  unpackSnapshot,
  type DownloadOptions,
  type SnapshotTarget,
} from '../state/snapshot/install.ts';

export interface SnapshotRestore extends Pick<DownloadOptions, 'onProgress'> {
  readonly archive: ObjectStore;
  readonly log: Verifier;
  /** The size of the checkpoint to restore. */
  readonly size: number;
  readonly leavesSegments: boolean | undefined;
  /** Called before the target can be opened. */
  readonly onUnpacked: () => Promise<void>;
}

/** `skipped` says why snapshots could not be used. The replay makes up for them. */
export async function restoreSnapshot(
  target: SnapshotTarget,
  options: SnapshotRestore,
): Promise<{ readonly isInstalled: boolean; readonly skipped: readonly string[] }> {
  const { snapshots, segments, sealedEnd } = await openSnapshots(options.archive, options.log);
  const skipped: string[] = [];
  for (const { size, parts } of snapshots) {
    if (size > options.size || (await prepareTarget(target)) !== 'empty') continue;
    await unpackSnapshot(target, parts).catch((error: unknown) => {
      if (!(error instanceof QedError) || error.code !== 'archive-damaged') throw error;
      skipped.push(error.message);
    });
  }
  if ((await prepareTarget(target)) !== 'unpacked') return { isInstalled: false, skipped };
  await options.onUnpacked();
  // The second attempt finds the objects that have replaced those of the first.
  const sources = [segments, segments];
  await completeSnapshot(target, { ...options, sources, from: options.leavesSegments ? sealedEnd : 0 });
  return { isInstalled: true, skipped };
}
