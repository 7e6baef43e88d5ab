// The platform functions that blocks need, and their framing: `body ‖ u32 CRC-32`.
import { ByteWriter, viewOf } from '../../../core/base/bytes.ts';
import { type Hash } from '../../../core/crypto/hash.ts';

export interface BlockCodec {
  /** CRC-32. */
  readonly checksum: (bytes: Uint8Array, seed: number) => number;
  /** Raw DEFLATE. A platform without it returns its input. */
  readonly compress: (bytes: Uint8Array) => Uint8Array;
  /** Reverses `compress`. Throws if the result would exceed `bytesMax`. */
  readonly decompress: (bytes: Uint8Array, bytesMax: number) => Uint8Array;
  /** Yields to the event loop when that is due. Call it often during long computations. */
  readonly pause: () => Promise<void>;
}

export interface Codec extends BlockCodec {
  readonly hash: Hash;
}

export const CHECKSUM_BYTES = 4;

/** The block's first version seeds the checksum, which detects valid blocks in the wrong place. */
export function frame(codec: BlockCodec, body: Uint8Array, first: number): Uint8Array {
  const checksum = codec.checksum(body, first >>> 0);
  return new ByteWriter(body.length + CHECKSUM_BYTES).bytes(body).u32(checksum).finish();
}

export function isIntact(codec: BlockCodec, block: Uint8Array, first: number): boolean {
  const length = block.length - CHECKSUM_BYTES;
  return (
    length >= 0 && viewOf(block).getUint32(length) === codec.checksum(block.subarray(0, length), first >>> 0)
  );
}

/** Throws a plain error, to which `decoding` adds the object and the versions. */
export function unframe(codec: BlockCodec, block: Uint8Array, first: number): Uint8Array {
  if (!isIntact(codec, block, first)) throw new Error('checksum mismatch');
  return block.subarray(0, -CHECKSUM_BYTES);
}

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  return crc;
});

/** For logs in memory. Every platform can read what it writes. */
export const uncompressedCodec: BlockCodec = {
  checksum(bytes, seed) {
    let crc = ~seed;
    for (let i = 0; i < bytes.length; i++) crc = (crc >>> 8) ^ CRC_TABLE[(crc ^ bytes[i]!) & 0xff]!;
    return ~crc >>> 0;
  },
  compress: (bytes) => bytes,
  decompress() {
    throw new Error('a log in memory cannot read compressed blocks');
  },
  pause: () => Promise.resolve(),
};
