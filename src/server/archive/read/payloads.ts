// Reads payloads and tombstones from the payloads objects of an archive.
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { type PayloadItem } from '../../replay/log-source.ts';
import { DamageError, type Damage } from '../../storage/sealed/damage.ts';
import { type PayloadBlock } from '../../storage/segments/payload-block.ts';
import { bundleEnd, CHUNK_BYTES } from '../chunks.ts';
import { type ArchivedObject } from '../manifest.ts';
import { type View } from './entries.ts';
import { checkNotLost } from '../../storage/sealed/gaps.ts';

/** Stops at the end of the bundle, or after about a chunk. The `skipped` damage is left out. */
export async function readPayloadItems(
  view: View,
  from: number,
  to: number,
  skipped: readonly Damage[],
): Promise<PayloadItem[]> {
  checkNotLost(view.lost, from);
  const part = await view.partAt(from);
  const end = Math.min(to, bundleEnd(from), part.end);
  const items: PayloadItem[] = Array.from({ length: end - from }, () => undefined);

  // Blocks interleave, so a block may be intact although it lies within the range of a damaged one.
  const isSkipped = (damage: Damage): boolean =>
    skipped.some((one) => one.name === damage.name && one.first === damage.first && one.end === damage.end);

  async function readIndex(object: Extract<ArchivedObject, { readonly kind: 'payloads' }>) {
    try {
      const index = await view.objects.payloadsIndex(object);
      return { erased: index.erased, blocks: index.blocks(from, end) };
    } catch (error) {
      if (error instanceof DamageError && isSkipped(error.damage)) return undefined;
      throw error;
    }
  }

  const blocks: { readonly object: ArchivedObject; readonly block: PayloadBlock }[] = [];
  for (const object of part.objects) {
    if (object.kind !== 'payloads' || object.first >= end || object.end <= from) continue;
    const index = await readIndex(object);
    if (!index) continue;
    for (const block of index.blocks) if (!isSkipped(block)) blocks.push({ object, block });
    for (let version = from; version < end && index.erased.size > 0; version++) {
      const erasedBy = index.erased.get(version);
      if (erasedBy !== undefined) items[version - from] = { erasedBy };
    }
  }

  let bytes = 0;
  for (const { object, block } of blocks.sort((a, b) => a.block.first - b.block.first)) {
    if (bytes >= CHUNK_BYTES && block.first > from) return items.slice(0, block.first - from);
    bytes += block.plainBytes;
    const rowOf = await view.objects.read(object, block);
    for (const version of block.versions.filter((one) => one >= from && one < end)) {
      const row = rowOf(version);
      const other = items[version - from];
      // Neither a tombstone nor a duplicate may hide stored bytes from an audit.
      if (other && 'payload' in other && !equalBytes(other.payload, row.payload))
        throw new DamageError(block, `version ${version} has two different payloads`);
      items[version - from] = { payload: row.payload, labels: row.labels, tenant: row.tenant };
    }
  }
  return items;
}
