// The codec on Node. It is synchronous, because a trip to the thread pool costs as much as a block.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { brotliCompressSync, brotliDecompressSync, constants, crc32 } from 'node:zlib';
import { nativeHash } from '../../crypto/hash-node.ts';
import { type Codec } from './codec.ts';

/** On blocks of 8 KiB, quality 1 is no slower than quality 0, and 6 % smaller. */
const COMPRESSION = { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } };

const [SLICE_MS_MIN, SLICE_MS_MAX] = [10, 100];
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
  compress: (bytes) => brotliCompressSync(bytes, COMPRESSION),
  // A single chunk avoids a copy.
  decompress: (bytes, bytesMax) =>
    brotliDecompressSync(bytes, { chunkSize: bytesMax + constants.Z_MIN_CHUNK, maxOutputLength: bytesMax }),
  pause,
};
