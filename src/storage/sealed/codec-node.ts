// The codec on Node. It is synchronous, because a trip to the thread pool costs as much as a block.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { brotliCompressSync, brotliDecompressSync, constants, crc32 } from 'node:zlib';
import { nativeHash } from '../../crypto/hash-node.ts';
import { type Codec } from './codec.ts';

/** On blocks of 8 KiB, quality 1 is no slower than quality 0, and 6 % smaller. */
const COMPRESSION = { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } };

export const nodeCodec: Codec = {
  hash: nativeHash,
  // zlib ignores the seed if an empty array has no memory.
  checksum: (bytes, seed) => (bytes.length > 0 ? crc32(bytes, seed) : seed),
  compress: (bytes) => brotliCompressSync(bytes, COMPRESSION),
  // A single chunk avoids a copy.
  decompress: (bytes, bytesMax) =>
    brotliDecompressSync(bytes, { chunkSize: bytesMax + constants.Z_MIN_CHUNK, maxOutputLength: bytesMax }),
  pause: () => nextTurn(),
};
