// Sieves stored blocks or computes their signatures, in batches, so that scans take turns.
import { readBlockSync } from '../cold/fetch-blocks.ts';
import { DamageError, decoding } from '../sealed/damage.ts';
import { plainOf, type PayloadBlock } from '../segments/payload-block.ts';
import { type RowFilter, type SegmentFiles } from '../segments/types.ts';
import { compileFilter, decodeLeniently } from './row-filter.ts';
import { markBlock, STRIPE_BLOCKS, STRIPE_BYTES } from './signatures.ts';

/** Before compression. A thread needs about 20 ms for it. */
const BATCH_BYTES = 2 * 1024 * 1024;

/** Each batch but the last consists of whole stripes. */
export function* batchesOf(blocks: readonly PayloadBlock[]): Generator<readonly PayloadBlock[]> {
  let [start, bytes] = [0, 0];
  for (const [i, { plainBytes }] of blocks.entries()) {
    bytes += plainBytes;
    if (i + 1 < blocks.length && (bytes < BATCH_BYTES || (i + 1) % STRIPE_BLOCKS !== 0)) continue;
    yield blocks.slice(start, i + 1);
    [start, bytes] = [i + 1, 0];
  }
}

export const allocateStripes = (blocks: number): Uint8Array =>
  new Uint8Array(Math.ceil(blocks / STRIPE_BLOCKS) * STRIPE_BYTES);

export const stripeOf = (stripes: Uint8Array, block: number): Uint8Array =>
  stripes.subarray(Math.floor(block / STRIPE_BLOCKS) * STRIPE_BYTES);

function inThread({ pools }: SegmentFiles, batch: readonly PayloadBlock[], filter?: RowFilter) {
  const blocks = batch.map(({ name, offset, length, plainBytes, versions }) => {
    return { name, offset, length, plainBytes, versions };
  });
  // By their size as input, because a full pool would move the work to the main thread.
  return pools?.sieve({ blocks, filter }, 128 * blocks.length);
}

function readPlain(files: SegmentFiles, block: PayloadBlock): Uint8Array {
  return readBlockSync(files, { ...block, parse: (bytes) => plainOf(files, { ...block, bytes }) });
}

/** Throws `DamageError` for a block that is corrupt, or whose file was replaced meanwhile. */
export async function sieveBatch(
  files: SegmentFiles,
  batch: readonly PayloadBlock[],
  filter: RowFilter,
): Promise<readonly number[]> {
  const found = await inThread(files, batch, filter);
  if (Array.isArray(found)) return found;
  const { select } = compileFilter(filter);
  const versions: number[] = [];
  for (const block of batch) {
    await files.pause();
    const plain = readPlain(files, block);
    versions.push(...decoding(block, () => select(plain, block.versions)));
  }
  return versions;
}

export async function signBatch(files: SegmentFiles, batch: readonly PayloadBlock[]): Promise<Uint8Array> {
  const signed = await inThread(files, batch);
  if (signed instanceof Uint8Array) return signed;
  const stripes = allocateStripes(batch.length);
  for (const [i, block] of batch.entries()) {
    await files.pause();
    markBlock(stripeOf(stripes, i), i % STRIPE_BLOCKS, readIfIntact(files, block), decodeLeniently);
  }
  return stripes;
}

function readIfIntact(files: SegmentFiles, block: PayloadBlock): Uint8Array | undefined {
  try {
    return readPlain(files, block);
  } catch (error) {
    if (error instanceof DamageError) return undefined;
    throw error;
  }
}
