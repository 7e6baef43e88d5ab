// State snapshots in an archive: when they are published, and how they are read.
import { QedError } from '../base/errors.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { exportSnapshot } from '../state/snapshot/export.ts';
import { type SegmentSource } from '../state/snapshot/install.ts';
import { type MaintainedState } from '../state/state-machine.ts';
import { matchesRef, type Contents, type ObjectRef, type StateSnapshot } from './manifest.ts';
import { type ArchiveWriter } from './publish/archive-writer.ts';
import { readManifest, catalogReader } from './read/layout.ts';
import { type ObjectStore } from './store/object-store.ts';
import { sleep } from '../base/sleep.ts';
import { memoryBudget } from '../base/memory/budget.ts';
import { type Gaps } from '../storage/sealed/gaps.ts';

/** For all snapshots together. The manifest lists each part, and its size is limited. */
const PARTS_MAX = 4_096;

/** After the log has grown by a sixteenth and by at least a segment, or if a gap needs one. */
export function isSnapshotDue(
  { size, snapshots, lost }: Pick<Contents, 'size' | 'snapshots' | 'lost'>,
  segmentLength: number,
): boolean {
  const last = snapshots.at(-1)?.size ?? 0;
  const lostEnd = lost.at(-1)?.end;
  if (lostEnd !== undefined && last <= lostEnd && lostEnd < size) return true;
  return size - last >= Math.max(segmentLength, last / 16);
}

/** The previous snapshot stays, for readers that have begun to download it. */
export function publishSnapshot(
  writer: ArchiveWriter,
  state: MaintainedState,
  { pollMs, signal }: { readonly pollMs: number; readonly signal?: AbortSignal },
): Promise<void> {
  return writer.update(async ({ upload }) => {
    const parts: ObjectRef[] = [];
    let size = 0;
    for await (const part of exportSnapshot(state, memoryBudget().snapshotPart)) {
      signal?.throwIfAborted();
      if (parts.length === PARTS_MAX)
        throw new QedError('store-failed', `the state snapshot exceeds ${PARTS_MAX} parts`, {
          hint: 'New nodes and restores replay the events after the last snapshot. Consider starting another log.',
        });
      parts.push(await upload('state', part.bytes));
      size = part.size ?? size;
    }
    // If this node is no longer the writer, the commit fails.
    while (writer.contents && writer.contents.size < size) {
      await sleep(pollMs, signal);
      signal?.throwIfAborted();
    }
    const fits = (other: StateSnapshot): boolean => other.parts.length + parts.length <= PARTS_MAX;
    return (latest) => ({
      ...latest,
      snapshots: [...latest.snapshots.slice(-1).filter(fits), { size, parts }],
    });
  });
}

export interface ArchivedSnapshots {
  /** The archived state snapshots, newest first. */
  readonly snapshots: readonly { readonly size: number; readonly parts: AsyncIterable<Uint8Array> }[];
  /** The size of the checkpoint that was published with them. */
  readonly size: number;
  /** The end of the archive's sealed segments. */
  readonly sealedEnd: number;
  readonly segments: SegmentSource;
  /** The gaps that the log has signed. */
  readonly lost: Gaps;
}

/** Rejects unless `log` has signed the manifest. That key must not be revoked. */
export async function openSnapshots(
  store: ObjectStore,
  log: Verifier,
  signal?: AbortSignal,
): Promise<ArchivedSnapshots> {
  const segmentAt = catalogReader(store);

  const manifest = await readManifest(store, log);
  const { snapshots, catalog } = manifest;
  return {
    size: manifest.size,
    lost: manifest.lost,
    snapshots: snapshots
      .map(({ size, parts }) => ({ size, parts: readSnapshotParts(store, parts, signal) }))
      .reverse(),
    sealedEnd: catalog.at(-1)?.end ?? 0,
    async segments(first) {
      signal?.throwIfAborted();
      // Erasure and expiry replace objects during a long download.
      const segment = await segmentAt((await readManifest(store, log)).catalog, first);
      const objects = segment?.first === first ? segment.objects : [];
      return objects.map(({ name, ...descriptor }) => ({
        name,
        descriptor,
        read: (offset, length) => store.getRange(name, offset, length),
      }));
    },
  };
}

export async function* readSnapshotParts(
  store: ObjectStore,
  refs: readonly ObjectRef[],
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array> {
  for (const ref of refs) {
    signal?.throwIfAborted();
    const stored = await store.get(ref.name);
    if (!stored || !matchesRef(stored.bytes, ref))
      throw new QedError(
        'archive-damaged',
        `${ref.name} of ${store.name} is ${stored ? 'corrupt' : 'missing'}`,
      );
    yield stored.bytes;
  }
}
