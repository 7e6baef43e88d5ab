// What the CRC-32 of a block tells beyond "intact". It is linear, so the difference between the
// stored and the computed checksum reveals either the seed, which is the block's first version, or
// the position of a single flipped bit. Neither is proof: the trees verify the content later.
import { viewOf } from '../../../core/base/bytes.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { CHECKSUM_BYTES } from '../sealed/codec.ts';

const POLYNOMIAL = 0xedb88320;

function difference(block: Uint8Array, seed: number): number {
  const length = block.length - CHECKSUM_BYTES;
  return viewOf(block).getUint32(length) ^ nodeCodec.checksum(block.subarray(0, length), seed >>> 0);
}

/** The seed with which the block is intact: the low 32 bits of its first version. */
export function seedOf(block: Uint8Array): number {
  let crc = difference(block, 0);
  for (let bits = 8 * (block.length - CHECKSUM_BYTES); bits > 0; bits--)
    crc = crc < 0 ? ((crc ^ POLYNOMIAL) << 1) | 1 : crc << 1;
  return crc >>> 0;
}

/** The first version from `least` on that has this seed. */
export const versionOf = (seed: number, least: number): number => least + ((seed - least) >>> 0);

/** A corrected copy, if one flipped bit explains the checksum. */
export function withBitCorrected(block: Uint8Array, first: number): Uint8Array | undefined {
  if (block.length <= CHECKSUM_BYTES) return undefined;
  const wanted = difference(block, first);
  const flip = (at: number, bit: number) => Uint8Array.from(block).with(at, block[at]! ^ (1 << bit));
  if (wanted !== 0 && (wanted & (wanted - 1)) === 0) {
    const bit = 31 - Math.clz32(wanted);
    return flip(block.length - 1 - (bit >> 3), bit & 7);
  }
  for (let bit = 8 * (block.length - CHECKSUM_BYTES) - 1, crc = 1; bit >= 0; bit--) {
    crc = (crc >>> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
    if (crc === wanted) return flip(Math.floor(bit / 8), bit % 8);
  }
  return undefined;
}
