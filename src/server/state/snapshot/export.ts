// Streams a state snapshot (format.ts) of a running state machine. Appends continue meanwhile.
import { ByteWriter } from '../../../core/base/bytes.ts';
import { QedError } from '../../../core/base/errors.ts';
import { STORAGE_VERSION } from '../../../core/base/versions.ts';
import { encodeU64, encodeUtf8, equalBytes } from '../../../core/crypto/encoding.ts';
import { writeDescriptor } from '../../storage/sealed/object.ts';
import { EMPTY, ROW, split } from '../../storage/segments/layout.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { leafTileOf } from '../../../core/trees/history/store-layout.ts';
import { readState, STATE_KEY } from '../balloon-rows.ts';
import { versionsFrom } from '../payloads.ts';
import { type MaintainedState } from '../state-machine.ts';
import { FRAME, type Frame } from './format.ts';
import { DIVERGED_KEY, IMPORTING_KEY } from '../state-rows.ts';

export interface SnapshotPart {
  readonly bytes: Uint8Array;
  /** The number of entries in the snapshot. Set only in the last part. */
  readonly size?: number;
}

/**
 * The keys (storage.md) that describe a node's files or its replicated log. The catch-up that
 * follows an installation supplies the current tables of records and requests.
 */
const LOCAL_KEY = /^([FS]|b[filpq])/;
const ERASED_KEY = `S${String.fromCharCode(ROW.erased)}`;
const FRAME_SEGMENTS = 1_024;
/** The type and two lengths. */
const FRAME_HEADER_BYTES = 1 + 4 + 4;

/** A part exceeds `partBytes` only if it is a single frame. It is valid until the next one. */
export async function* exportSnapshot(
  state: MaintainedState,
  partBytes: number,
): AsyncGenerator<SnapshotPart, undefined> {
  await state.imageTrees();
  // Before the rows, because an image must not be ahead of the database.
  const imagedSize = state.imagedSize();
  const trees = state.pinTreeFiles();
  let size = 0;

  async function* frames(): AsyncGenerator<Frame> {
    size = yield* databaseFrames(state);
    for await (const { name, bytes } of trees.read()) yield [FRAME.treeFile, encodeUtf8(name), bytes];
    yield [FRAME.end, EMPTY, encodeU64(imagedSize)];
  }

  try {
    // Otherwise several parts would await garbage collection, which takes hundreds of megabytes.
    const buffer = new Uint8Array(partBytes);
    let part = new ByteWriter(buffer).u8(STORAGE_VERSION);
    const written = () => (part.offset > partBytes ? part.finish() : buffer.subarray(0, part.offset));
    for await (const [type, key, value] of frames()) {
      if (part.offset > 1 && part.offset + FRAME_HEADER_BYTES + key.length + value.length > partBytes) {
        yield { bytes: written() };
        part = new ByteWriter(buffer).u8(STORAGE_VERSION);
      }
      part.u8(type).sized(key).sized(value);
    }
    yield { bytes: written(), size };
  } finally {
    trees.close();
  }
}

/** One iteration sees one flush, so all rows describe the same record. Returns the log's size. */
async function* databaseFrames(state: MaintainedState): AsyncGenerator<Frame, number> {
  let size = 0;
  let sealedEnd = 0;
  for await (const [key, value] of state.rows()) {
    if (equalBytes(key, IMPORTING_KEY) || equalBytes(key, DIVERGED_KEY))
      throw new QedError('busy', 'cannot take a state snapshot: this node is catching up or has diverged');
    // This key sorts before the tiles.
    if (equalBytes(key, STATE_KEY)) {
      ({ size } = readState({ get: () => value }));
      sealedEnd = size - (size % state.sealed.segmentLength);
      yield* entryFrames(state, sealedEnd, size);
    }
    const prefix = String.fromCharCode(key[0]!, key[1]!);
    const isSealedTile = (leafTileOf(key) ?? Infinity) * TILE_WIDTH < sealedEnd;
    if (prefix === ERASED_KEY || !(LOCAL_KEY.test(prefix) || isSealedTile)) yield [FRAME.row, key, value];
  }
  return size;
}

async function* entryFrames(
  { sealed, entries }: MaintainedState,
  sealedEnd: number,
  size: number,
): AsyncGenerator<Frame> {
  if (sealed.end < sealedEnd) await sealed.settle(sealedEnd - sealed.segmentLength);
  const segments = sealed.all().filter(({ end }) => end <= sealedEnd);
  for (const [from, to] of split(0, segments.length, FRAME_SEGMENTS)) {
    const descriptors = new ByteWriter();
    for (const segment of segments.slice(from, to)) writeDescriptor(descriptors, segment.entries.descriptor);
    yield [FRAME.segments, EMPTY, descriptors.finish()];
  }
  for (const [from, to] of split(sealedEnd, size, TILE_WIDTH)) {
    yield await entries.loadHeaders(versionsFrom(from, to - from), (): Frame => {
      const headers = entries.headers(from, to).reduce((out, one) => out.sized(one), new ByteWriter());
      return [FRAME.entries, entries.entries(from, to), headers.finish()];
    });
    await sealed.codec.pause();
  }
}
