// State snapshots in an archive: when they are published, and how they are read.
import { QedError } from '../../core/base/errors.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import { exportSnapshot } from '../state/snapshot/export.ts';
import { type SegmentSource } from '../state/snapshot/install.ts';
import { type MaintainedState } from '../state/state-machine.ts';
import { matchesRef, type Contents, type ObjectRef, type StateSnapshot } from './manifest.ts';
import { type ArchiveWriter } from './publish/archive-writer.ts';
import { readManifest, catalogReader } from './read/layout.ts';
import { type ObjectStore } from './store/object-store.ts';
import { sleep } from '../../core/base/sleep.ts';
import { memoryBudget, MIB } from '../../core/base/memory/budget.ts';
import { type Gaps } from '../storage/sealed/gaps.ts';

export interface SnapshotLimits {
  /** For all snapshots together. The manifest lists each part, and its size is limited. */
  readonly partsMax: number;
  /** The size of a part, unless a snapshot then has too many. */
  readonly partBytes: number;
  readonly partBytesMax: number;
}

/** The largest part holds 64 frames of a mebibyte with their headers, which makes 256 GiB. */
const defaultLimits = (): SnapshotLimits => ({
  partsMax: 4_096,
  partBytes: memoryBudget().snapshotPart,
  partBytesMax: 65 * MIB,
});

/** The state only grows, so another attempt cannot help. */
export class SnapshotTooLarge extends QedError {
  constructor({ partsMax, partBytesMax }: SnapshotLimits) {
    const limit = `${partsMax} parts of ${Math.floor(partBytesMax / MIB)} MiB`;
    super('store-failed', `cannot publish a state snapshot: the state exceeds ${limit}`, {
      hint: 'The archive is still complete, but joins and restores replay all events after the last state snapshot. Start another log for new events.',
    });
  }
}

interface PublishOptions {
  readonly pollMs: number;
  readonly signal?: AbortSignal | undefined;
  readonly limits?: SnapshotLimits | undefined;
  /** Called after each part, and while the snapshot waits for the archive to reach its size. */
  readonly onProgress?: () => void;
}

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

/** Parts exceed their usual size only as far as the manifest requires. */
export async function publishSnapshot(
  writer: ArchiveWriter,
  state: MaintainedState,
  { limits = defaultLimits(), ...options }: PublishOptions,
): Promise<void> {
  const { partsMax, partBytes: usualBytes, partBytesMax } = limits;
  const previous = writer.contents?.snapshots.at(-1)?.parts ?? [];
  const previousBytes = previous.reduce((sum, { length }) => sum + length, 0);
  // A third of the parts leaves room for the previous snapshot, and for the growth since.
  const partBytes = Math.min(Math.max(usualBytes, Math.ceil((3 * previousBytes) / partsMax)), partBytesMax);
  try {
    await publishInParts(writer, state, { ...options, limits, partBytes });
  } catch (error) {
    if (!(error instanceof SnapshotTooLarge) || partBytes === partBytesMax) throw error;
    await publishInParts(writer, state, { ...options, limits, partBytes: partBytesMax });
  }
}

/** The previous snapshot stays, for readers that have begun to download it. */
function publishInParts(
  writer: ArchiveWriter,
  state: MaintainedState,
  {
    pollMs,
    signal,
    limits,
    partBytes,
    onProgress,
  }: PublishOptions & { limits: SnapshotLimits; partBytes: number },
): Promise<void> {
  return writer.update(async ({ upload }) => {
    const parts: ObjectRef[] = [];
    let size = 0;
    for await (const part of exportSnapshot(state, partBytes)) {
      signal?.throwIfAborted();
      if (parts.length === limits.partsMax) throw new SnapshotTooLarge(limits);
      parts.push(await upload('state', part.bytes));
      size = part.size ?? size;
      onProgress?.();
    }
    // If this node is no longer the writer, the commit fails.
    while (writer.contents && writer.contents.size < size) {
      await sleep(pollMs, signal);
      onProgress?.();
      signal?.throwIfAborted();
    }
    const fits = (other: StateSnapshot): boolean => other.parts.length + parts.length <= limits.partsMax;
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

/** Rejects unless `log` or one of `laterKeys` has signed the manifest. None may be revoked. */
export async function openSnapshots(
  store: ObjectStore,
  log: Verifier,
  {
    signal,
    laterKeys = [],
  }: { readonly signal?: AbortSignal | undefined; readonly laterKeys?: readonly Verifier[] | undefined } = {},
): Promise<ArchivedSnapshots> {
  const segmentAt = catalogReader(store);

  const manifest = await readManifest(store, log, ...laterKeys);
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
      const segment = await segmentAt((await readManifest(store, log, ...laterKeys)).catalog, first);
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
