// Tells an edited object from a decayed one, once its hash is known to be wrong.
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { BLOCK_EVENTS } from '../../../core/protocol/blocks/entry-block.ts';
import { isIntact, type Codec } from '../../storage/sealed/codec.ts';
import { unlessDamagedSync } from '../../storage/sealed/damage.ts';
import { entriesFooter } from '../../storage/sealed/entries-object.ts';
import { gapAt, type Gaps } from '../../storage/sealed/gaps.ts';
import { decodeBlock, describeObject, type Block } from '../../storage/sealed/object.ts';
import { payloadsFooter } from '../../storage/sealed/payloads-object.ts';
import { split } from '../../storage/segments/layout.ts';

/** True if the bytes are an object with no wrong checksum. The placeholders of gaps have none. */
export function hasValidChecksums(codec: Codec, name: string, bytes: Uint8Array, lost: Gaps): boolean {
  const descriptor = describeObject(codec, bytes);
  if (!descriptor) return false;
  const bytesOf = ({ offset, length }: Block<unknown>) => bytes.subarray(offset, offset + length);
  const read = <Index>(footer: Block<Index>): Index => decodeBlock(footer, bytesOf(footer));
  const blocks = unlessDamagedSync((): Block<unknown>[] => {
    if (descriptor.kind === 'payloads') return read(payloadsFooter(codec, { name, descriptor })).blocks();
    const index = read(entriesFooter(codec, { name, descriptor }));
    return Array.from(split(descriptor.first, descriptor.end, TILE_WIDTH))
      .filter(([first]) => !gapAt(lost, first))
      .flatMap(([first, end]) => [
        ...Array.from(split(first, end, BLOCK_EVENTS), ([from]) => index.run(from)),
        index.tile(first),
        index.systemPayloads(first),
      ]);
  });
  // The footer's checksum is right, so an index that cannot be decoded has not decayed either.
  return (blocks ?? []).every((block) => isIntact(codec, bytesOf(block), block.first));
}
