// The codec on Node. It is synchronous, because a trip to the thread pool costs as much as a block.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { constants, crc32, deflateRawSync, inflateRawSync } from 'node:zlib';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { type Codec } from './codec.ts';

/** Each call clears zlib's tables, so they are no larger than a block needs. */
const COMPRESSION = { level: 3, windowBits: 15, memLevel: 7 };

const SLICE_MS_MIN = 10;
const SLICE_MS_MAX = 100;
let slice = { start: 0, end: 0 };

/** Takes a third of a busy thread. With fixed slices, sealing would fall behind bulk appends. */
async function pause(): Promise<void> {
  const pausedAt = performance.now();
  if (pausedAt >= slice.start && pausedAt < slice.end) return;
  await nextTurn();
  const start = performance.now();
  slice = { start, end: start + Math.min(SLICE_MS_MAX, Math.max(SLICE_MS_MIN, (start - pausedAt) / 2)) };
}

export const nodeCodec: Codec = {
  hash: nativeHash,
  // zlib ignores the seed if an empty array has no memory.
  checksum: (bytes, seed) => (bytes.length > 0 ? crc32(bytes, seed) : seed),
  compress: (bytes) => deflateRawSync(bytes, COMPRESSION),
  // A single chunk avoids a copy.
  decompress: (bytes, bytesMax) =>
    inflateRawSync(bytes, { chunkSize: bytesMax + constants.Z_MIN_CHUNK, maxOutputLength: bytesMax }),
  pause,
};
