// State snapshots in an archive: when they are published, and how they are read.
import { QedError } from '../base/errors.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { exportSnapshot } from '../state/snapshot/export.ts';
import { type SegmentSource } from '../state/snapshot/install.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { matchesRef, type Contents, type ObjectRef, type StateSnapshot } from './manifest.ts';
import { type ArchiveWriter } from './publish/archive-writer.ts';
import { readManifest, catalogReader } from './read/layout.ts';
import { type ObjectStore } from './store/object-store.ts';

const PART_BYTES = 64 * 1024 * 1024;
/** For all snapshots together. The manifest lists each part, and its size is limited. */
const PARTS_MAX = 4_096;

/** After the log has grown by a sixteenth, and by at least a segment. */
export function isSnapshotDue(
  { size, snapshots }: Pick<Contents, 'size' | 'snapshots'>,
  segmentLength: number,
): boolean {
  const last = snapshots.at(-1)?.size ?? 0;
  return size - last >= Math.max(segmentLength, last / 16);
}

/** The previous snapshot stays, for readers that have begun to download it. */
export function publishSnapshot(
  writer: ArchiveWriter,
  state: StateMachine,
  { untilArchived, signal }: { untilArchived: (size: number) => Promise<void>; signal?: AbortSignal },
): Promise<void> {
  return writer.update(async ({ upload }) => {
    const parts: ObjectRef[] = [];
    let size = 0;
    for await (const part of exportSnapshot(state, PART_BYTES)) {
      signal?.throwIfAborted();
      if (parts.length === PARTS_MAX)
        throw new QedError('store-failed', `the state snapshot exceeds ${PARTS_MAX} parts`, {
          hint: 'New nodes and restores replay the events after the last snapshot. Consider starting another log.',
        });
      parts.push(await upload('state', part.bytes));
      size = part.size ?? size;
    }
    await untilArchived(size);
    const fits = (other: StateSnapshot): boolean => other.parts.length + parts.length <= PARTS_MAX;
    return (latest) => ({
      ...latest,
      snapshots: [...latest.snapshots.slice(-1).filter(fits), { size, parts }],
    });
  });
}

export interface ArchivedSnapshots {
  /** Newest first. */
  readonly snapshots: readonly { readonly size: number; readonly parts: AsyncIterable<Uint8Array> }[];
  /** The size of the checkpoint that was published with them. */
  readonly size: number;
  /** The end of the archive's sealed segments. */
  readonly sealedEnd: number;
  readonly segments: SegmentSource;
}

/** Rejects unless `log` has signed the manifest. That key must not be revoked. */
export async function openSnapshots(
  store: ObjectStore,
  log: Verifier,
  signal?: AbortSignal,
): Promise<ArchivedSnapshots> {
  const segmentAt = catalogReader(store);

  async function read(ref: ObjectRef): Promise<Uint8Array> {
    signal?.throwIfAborted();
    const stored = await store.get(ref.name);
    if (stored && matchesRef(stored.bytes, ref)) return stored.bytes;
    throw new QedError(
      'archive-damaged',
      `${ref.name} of ${store.name} is ${stored ? 'corrupt' : 'missing'}`,
    );
  }

  async function* readAll(refs: readonly ObjectRef[]): AsyncGenerator<Uint8Array> {
    for (const ref of refs) yield await read(ref);
  }

  const manifest = await readManifest(store, log);
  const { snapshots, catalog } = manifest;
  return {
    size: manifest.size,
    snapshots: snapshots.map(({ size, parts }) => ({ size, parts: readAll(parts) })).reverse(),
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
