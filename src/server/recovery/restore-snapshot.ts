// Begins a restore with the newest intact state snapshot of the archive, if it has one.
import { openSnapshots } from '../archive/snapshots.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import {
  completeSnapshot,
  discardSnapshot,
  prepareTarget,
  unpackSnapshot,
  type DownloadOptions,
  type SnapshotTarget,
} from '../state/snapshot/install.ts';
import { DamageError } from '../storage/sealed/damage.ts';
import { type Gaps } from '../storage/sealed/gaps.ts';

export interface SnapshotRestore extends Pick<DownloadOptions, 'onProgress' | 'skipsVerification'> {
  readonly archive: ObjectStore;
  readonly log: Verifier;
  /** The successors of `log`, which may have signed the manifest. */
  readonly laterKeys?: readonly Verifier[] | undefined;
  /** The size of the checkpoint to restore. */
  readonly size: number;
  readonly leavesSegments: boolean | undefined;
  /** Durably records whether the target relies on a snapshot. */
  readonly record: (isFromSnapshot: boolean) => Promise<void>;
}

/** `skipped` says why snapshots could not be used. The replay makes up for them. */
export async function restoreSnapshot(
  target: SnapshotTarget,
  options: SnapshotRestore,
): Promise<{ readonly isInstalled: boolean; readonly skipped: readonly string[]; readonly lost: Gaps }> {
  const skipped: string[] = [];
  function skip(error: unknown): undefined {
    // A replay needs no signed manifest, and salvages the intact blocks of a payloads object.
    const mayReplay =
      error instanceof DamageError
        ? error.damage.kind === 'payloads'
        : error instanceof QedError && error.kind === 'verification';
    if (!mayReplay) throw error;
    skipped.push(reasonOf(error));
    return undefined;
  }

  const archived = await openSnapshots(options.archive, options.log, options).catch(skip);
  const lost = archived?.lost ?? [];
  for (const { size, parts } of archived?.snapshots ?? [])
    if (size <= options.size && (await prepareTarget(target)) === 'empty')
      await unpackSnapshot(target, parts, size).catch(skip);
  if ((await prepareTarget(target)) !== 'unpacked' || !archived) return { isInstalled: false, skipped, lost };
  await options.record(true);
  try {
    // The second attempt finds the objects that have replaced those of the first.
    const sources = [archived.segments, archived.segments];
    await completeSnapshot(target, {
      ...options,
      sources,
      lost,
      from: options.leavesSegments ? archived.sealedEnd : 0,
    });
    return { isInstalled: true, skipped, lost };
  } catch (error) {
    skip(error);
    await discardSnapshot(target);
    await options.record(false);
    return { isInstalled: false, skipped, lost };
  }
}
