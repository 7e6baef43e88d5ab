// The thread that reads scattered payloads. Each costs a read and the decompression of a block.
import { closeSync, openSync, readSync } from 'node:fs';
import { serve } from '../../base/workers.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { decodeBlock } from '../sealed/object.ts';
import { encodePayloads, payloadBlock } from './payload-block.ts';
import { type PayloadRead } from './types.ts';

/** Reads here are sequential. The caller's are concurrent, which suits a slow disk. */
const [SLOW_READ_MS, SLOW_READS_MAX] = [0.2, 4];

serve(({ directory, reads }: { directory: string; reads: readonly PayloadRead[] }) => {
  // A descriptor that stayed open would keep a purged file on the disk.
  const descriptors = new Map<string, number>();
  let slowReads = 0;
  try {
    const rows = reads.flatMap((read) => {
      const { name, offset, length, wanted } = read;
      if (!descriptors.has(name)) descriptors.set(name, openSync(`${directory}/${name}`, 'r'));
      const buffer = Buffer.allocUnsafe(length);
      const start = performance.now();
      const count = readSync(descriptors.get(name)!, buffer, 0, length, offset);
      slowReads = performance.now() - start > SLOW_READ_MS ? slowReads + 1 : Math.max(0, slowReads - 1);
      if (slowReads > SLOW_READS_MAX) throw new Error('the disk is slow');
      return wanted.map(decodeBlock(payloadBlock(nodeCodec, name, read), buffer.subarray(0, count)));
    });
    return encodePayloads(rows);
  } finally {
    for (const descriptor of descriptors.values()) closeSync(descriptor);
  }
});
