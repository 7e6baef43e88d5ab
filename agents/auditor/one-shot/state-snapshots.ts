// Checks the state snapshots of an archive. Each is installed in a temporary directory, exactly as
// a new node would, which derives its rows and checks its trees. Its history must then be the one
// that the audit has replayed.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openSnapshots, type ArchivedSnapshots } from '../../../src/server/archive/snapshots.ts';
import { type ObjectStore } from '../../../src/server/archive/store/object-store.ts';
import { treesBudget } from '../../../src/core/base/memory/machine.ts';
import { equalBytes } from '../../../src/core/crypto/encoding.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { TABLES } from '../../../src/server/administration/tables.ts';
import { stateOnDisk } from '../../../src/server/runtime/startup/data-directory.ts';
import { type AuditReplica } from '../../../src/server/replay/audit-replica.ts';
import { openStateMachine } from '../../../src/server/state/open-state-machine.ts';
import { invalidSnapshot } from '../../../src/server/state/snapshot/format.ts';
import { completeSnapshot, unpackSnapshot } from '../../../src/server/state/snapshot/install.ts';
import { openLevelStore } from '../../../src/server/storage/level.ts';
import { storeError } from '../../../src/server/storage/level-errors.ts';
import { rootAt } from '../../../src/core/trees/history/reader.ts';
import { errorCheck, type Check } from './check-result.ts';

export interface StateSnapshotOptions {
  readonly archive: ObjectStore;
  readonly log: Verifier;
  /** The successors of `log`, one of which has signed the manifest if a recovery has closed it. */
  readonly laterKeys?: readonly Verifier[];
  readonly replica: Pick<AuditReplica, 'size' | 'rootAt'>;
  /** Snapshots of at most this size are skipped: they lie in the part that is not read again. */
  readonly first: number;
  /** Called only if there is a snapshot to check. */
  readonly temporaryPath: () => Promise<string> | undefined;
}

/** Checks the state snapshots, with one result for each. */
export async function checkStateSnapshots(options: StateSnapshotOptions): Promise<readonly Check[]> {
  const name = 'state';
  const checks: Check[] = [];
  let subject: string | undefined;
  try {
    const {
      snapshots,
      segments,
      size: archived,
    } = await openSnapshots(options.archive, options.log, { laterKeys: options.laterKeys });
    for (const snapshot of snapshots) {
      const { size } = snapshot;
      if (options.first > 0 && size <= options.first) continue;
      subject = `The state snapshot of ${size} entries`;
      if (size > archived) throw invalidSnapshot(`the archive has only ${archived} entries`);
      await checkSnapshot(snapshot, segments, options);
      const audited = options.replica.size;
      const message =
        size <= audited
          ? `${subject} matches the log.`
          : `${subject} was published during the audit. Only its first ${audited} entries were compared with the log.`;
      checks.push({ name, status: 'verified', message });
    }
  } catch (error) {
    checks.push(errorCheck(name, error, subject));
  }
  return checks;
}

async function checkSnapshot(
  { parts, size: declaredSize }: ArchivedSnapshots['snapshots'][number],
  segments: ArchivedSnapshots['segments'],
  { archive, replica, temporaryPath }: StateSnapshotOptions,
): Promise<void> {
  const parent = (await temporaryPath()) ?? tmpdir();
  const path = await mkdtemp(join(parent, 'qed-state-')).catch((error: unknown) =>
    Promise.reject(storeError(parent, error)),
  );
  try {
    const store = await openLevelStore(join(path, 'db'));
    const target = stateOnDisk(
      { ...store, close: () => Promise.resolve() },
      { path, tables: TABLES, treeBytes: treesBudget().snapshotTrees },
      archive,
    );
    try {
      await unpackSnapshot(target, parts, declaredSize);
      // The second attempt finds the objects that have replaced those of the first.
      await completeSnapshot(target, { sources: [segments, segments], from: Infinity });
      const state = await openStateMachine({ ...target, files: target.openFiles(), columnJobs: undefined });
      // A snapshot can be newer than the audited checkpoint.
      const size = Math.min(state.balloon.size, replica.size);
      const root = await state.entries
        .load([size - 1], () => rootAt(state.balloon.view, size))
        .finally(state.close);
      if (!equalBytes(root, replica.rootAt(size))) throw invalidSnapshot('it belongs to another history');
    } finally {
      await store.close();
    }
  } finally {
    await rm(path, { recursive: true, force: true });
  }
}
