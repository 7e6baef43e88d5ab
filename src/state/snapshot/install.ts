// Installs a state snapshot (format.ts) into an empty database, before its state machine opens.
//
// 1. `unpackSnapshot` writes the rows and trees, and records all full segments as evicted. If it is
//    interrupted, the next attempt starts again.
// 2. `completeSnapshot` downloads segments, newest first, and checks the roots. It can be resumed.
//
// The result is an unfinished import, which a replay continues. The payloads after the last full
// segment are withheld. Roots do not cover all rows, so the source must hold the log key.
import { QedError } from '../../base/errors.ts';
import { STORAGE_VERSION } from '../../base/versions.ts';
import { decodeUtf8, equalBytes } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { HEADER_STORED_AT } from '../../protocol/header.ts';
import { readDescriptor, readObject, type ObjectSource } from '../../storage/sealed/object.ts';
import { openSegments, SEGMENT_NAME, type Segments } from '../../storage/segments/open.ts';
import { type SegmentFiles } from '../../storage/segments/types.ts';
import { type Store, type Write, del, put } from '../../storage/store.ts';
import { headerRunOf } from '../chains/label-index.ts';
import { appendTreeFile, isTreeFile, removeTreeFiles } from '../hyper-disk/tree-files.ts';
import { openStateMachine } from '../open-state-machine.ts';
import { FLUSH_BYTES } from '../open-storage.ts';
import { versionsFrom } from '../payloads.ts';
import { type StateMachineOptions } from '../state-machine.ts';
import { FRAME, invalidSnapshot, snapshotReader, type Frame } from './format.ts';
import { IMPORTING_KEY, INSTALLING_KEY } from '../state-rows.ts';
import { type Sealer } from '../../storage/segments/sealer.ts';

export interface SnapshotTarget extends Omit<StateMachineOptions, 'files'> {
  readonly openFiles: () => SegmentFiles;
  /** The directory of `openHyper`. */
  readonly treesPath: string;
}

/** The current objects of the sealed segment that starts at a version. */
export type SegmentSource = (first: number) => Promise<readonly ObjectSource[]>;

export interface DownloadOptions {
  /** Tried in order, for each segment. */
  readonly sources: readonly SegmentSource[];
  /** Earlier segments stay evicted, unless the trees need them. */
  readonly from: number;
  readonly onProgress?: (progress: { readonly versions: number; readonly of: number }) => void;
}

/** Discards an interrupted first step. `occupied` means that no snapshot can be installed. */
export async function prepareTarget(target: SnapshotTarget): Promise<'empty' | 'unpacked' | 'occupied'> {
  const mark = target.store.get(INSTALLING_KEY);
  if (mark && mark.length > 0) return 'unpacked';
  if (mark) await discardSnapshot(target);
  for await (const _ of target.store.range({ limit: 1 })) return 'occupied';
  return 'empty';
}

/** Requires an empty target, and leaves it empty on failure. */
export async function unpackSnapshot(
  target: SnapshotTarget,
  parts: AsyncIterable<Uint8Array>,
): Promise<void> {
  // Opened before the mark is set: it refuses files without a database, which must not be deleted.
  const segments = await openSegments({ ...target, files: target.openFiles() });
  try {
    await target.store.write([put(INSTALLING_KEY), put(IMPORTING_KEY)]);
    await removeTreeFiles(target.treesPath);
    for await (const part of parts) {
      const reader = snapshotReader(part);
      if (reader.u8() !== STORAGE_VERSION) reader.fail('it has another storage version');
      while (reader.remaining > 0) {
        await unpackFrame([reader.u8(), reader.sized(), reader.sized()], segments, target);
        if (segments.writeBuffer.bytes > FLUSH_BYTES) await segments.writeBuffer.flush({ durable: false });
      }
    }
    await segments.writeBuffer.flush({ durable: true });
    if (!target.store.get(INSTALLING_KEY)?.length) throw invalidSnapshot('it is truncated');
  } catch (error) {
    await segments.close();
    await discardSnapshot(target);
    throw error;
  }
  await segments.close();
}

async function unpackFrame(
  [type, key, value]: Frame,
  { writeBuffer, sealed, entries }: Segments,
  { treesPath }: SnapshotTarget,
): Promise<void> {
  const reader = snapshotReader(value);
  switch (type) {
    case FRAME.row:
      writeBuffer.add([put(key, value)]);
      break;
    case FRAME.segments: {
      const descriptors = reader.repeat(() => readDescriptor(reader));
      await sealed.adopt(descriptors.filter((descriptor) => descriptor.kind === 'entries'));
      break;
    }
    case FRAME.entries: {
      const headers = reader.repeat(() => reader.sized());
      entries.append(key, headerRunOf(headers, key));
      break;
    }
    case FRAME.treeFile: {
      const name = decodeUtf8(key) ?? '';
      if (!isTreeFile(name)) throw invalidSnapshot('it contains an unknown file');
      await appendTreeFile(treesPath, { name, bytes: value });
      break;
    }
    case FRAME.end:
      writeBuffer.add([put(INSTALLING_KEY, value)]);
      break;
    default:
      throw invalidSnapshot(`it contains a frame of type ${type}`);
  }
}

/** If the roots do not match, the target is left empty. After any other failure, call it again. */
export async function completeSnapshot(target: SnapshotTarget, options: DownloadOptions): Promise<void> {
  const { store } = target;
  const imagedSize = snapshotReader(store.get(INSTALLING_KEY)!).u64();
  const segments = await openSegments({ ...target, files: target.openFiles() });
  try {
    const { sealed, entries, payloads } = segments;
    const from = Math.max(0, Math.min(options.from, imagedSize - 1));
    while (sealed.evictedEnd > from) {
      await downloadSegment(sealed, options.sources);
      const of = entries.size - from;
      options.onProgress?.({ versions: Math.min(of, entries.size - sealed.evictedEnd), of });
    }
    const isStored = (version: number): boolean =>
      entries.kind(version) === KIND.client && entries.header(version)[HEADER_STORED_AT] === 1;
    payloads.markWithheld(versionsFrom(sealed.end, entries.size - sealed.end).filter(isStored));
    await segments.writeBuffer.flush({ durable: true });
  } finally {
    await segments.close();
  }
  await checkRoots(target);
  await store.write([del(INSTALLING_KEY)]);
}

async function downloadSegment(sealed: Sealer, sources: readonly SegmentSource[]): Promise<void> {
  const { first, entries } = sealed.at(sealed.evictedEnd - 1)!;

  async function* objectsFrom(source: SegmentSource) {
    const objects = await source(first);
    const isExpected = ({ descriptor }: ObjectSource): boolean =>
      descriptor.kind === 'entries' && equalBytes(descriptor.root, entries.descriptor.root);
    if (!objects.some(isExpected))
      throw new QedError('not-found', `cannot download the segment at version ${first}: the source lacks it`);
    for (const object of objects) yield await readObject(sealed.codec, object);
  }

  let failure: unknown = new QedError('unreachable', 'cannot download segments: there is no peer or archive');
  for (const source of sources) {
    try {
      await sealed.install(first, objectsFrom(source));
      return;
    } catch (error) {
      if (sealed.at(first)!.isLocal) throw error;
      failure = error;
    }
  }
  throw failure;
}

/** Opening compares the tiles and last entry with the history digest, and both trees with it. */
async function checkRoots(target: SnapshotTarget): Promise<void> {
  // The mark stays until the check has passed.
  const store: Store = {
    ...target.store,
    get: (key) => (equalBytes(key, INSTALLING_KEY) ? undefined : target.store.get(key)),
    close: () => Promise.resolve(),
  };
  try {
    await (await openStateMachine({ ...target, store, files: target.openFiles() })).close();
  } catch (error) {
    if (!(error instanceof QedError) || error.code !== 'store-corrupt') throw error;
    await discardSnapshot(target);
    throw invalidSnapshot(error.message);
  }
}

const DELETIONS_MAX = 10_000;

/** Empties the target of an unfinished installation. */
export async function discardSnapshot({ store, openFiles, treesPath }: SnapshotTarget): Promise<void> {
  await store.write([put(INSTALLING_KEY)]);
  await removeTreeFiles(treesPath);
  const files = openFiles();
  try {
    for (const name of (await files.list()).keys()) if (SEGMENT_NAME.test(name)) await files.remove(name);
  } finally {
    files.close();
  }
  const deletions: Write[] = [];
  for await (const [key] of store.range({})) {
    if (!equalBytes(key, INSTALLING_KEY)) deletions.push(del(key));
    if (deletions.length === DELETIONS_MAX) await store.write(deletions.splice(0), { durable: false });
  }
  await store.write([...deletions, del(INSTALLING_KEY)]);
}
