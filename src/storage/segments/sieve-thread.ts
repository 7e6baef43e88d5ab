// The thread that sieves payload blocks and computes their signatures.
import { closeSync, openSync, readSync } from 'node:fs';
import { serve } from '../../base/workers.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { allocateStripes, stripeOf } from '../sieve/block-batches.ts';
import { compileFilter, type Decode } from '../sieve/row-filter.ts';
import { markBlock, STRIPE_BLOCKS } from '../sieve/signatures.ts';
import { plainOf } from './payload-block.ts';
import { type BlocksJob } from './types.ts';

const decodeLatin1: Decode = ({ buffer, byteOffset, length }) =>
  Buffer.from(buffer, byteOffset, length).toString('latin1');

serve(({ directory, blocks, filter }: BlocksJob & { directory: string }) => {
  // A descriptor that stayed open would keep a purged file on the disk.
  const descriptors = new Map<string, number>();
  const buffer = Buffer.allocUnsafe(blocks.reduce((most, { length }) => Math.max(most, length), 0));
  function read({ name, offset, length, plainBytes, versions }: BlocksJob['blocks'][number]): Uint8Array {
    if (!descriptors.has(name)) descriptors.set(name, openSync(`${directory}/${name}`, 'r'));
    const bytes = buffer.subarray(0, readSync(descriptors.get(name)!, buffer, 0, length, offset));
    return plainOf(nodeCodec, { bytes, plainBytes, versions });
  }
  try {
    if (filter) {
      const { select } = compileFilter(filter, decodeLatin1);
      return blocks.flatMap((block) => select(read(block), block.versions));
    }
    const stripes = allocateStripes(blocks.length);
    for (const [i, block] of blocks.entries())
      markBlock(stripeOf(stripes, i), i % STRIPE_BLOCKS, read(block), decodeLatin1);
    return stripes;
  } finally {
    for (const descriptor of descriptors.values()) closeSync(descriptor);
  }
});
