// Renders the tiles and headers of an archive from its entries objects.
import { concatAll } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { type HeaderItem } from '../../replay/log-source.ts';
import { ENTRY_BYTES } from '../../../core/trees/history/entry.ts';
import { nodeHash } from '../../../core/trees/history/merkle.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { encodeEntryBundle, type TileName } from '../../../core/trees/history/tlog-tiles.ts';
import { type Layout } from './layout.ts';
import { entriesOf, type ObjectReader } from './object-reader.ts';
import { checkNotLost } from '../../storage/sealed/gaps.ts';

/** An archive as of one manifest. */
export interface View extends Layout {
  readonly objects: ObjectReader;
}

/** Throws `GapError` if the bundle of this version is lost. */
export async function readBundle(view: View, version: number) {
  checkNotLost(view.lost, version);
  return view.objects.bundle(await view.partAt(version), version);
}

/** Renders every width that the tile has had. Undefined for a tile beyond the archive. */
export async function renderTile(
  view: View,
  { level, index, width }: TileName,
): Promise<Uint8Array | undefined> {
  const span = level === 'entries' ? 1 : TILE_WIDTH ** level;
  const first = index * TILE_WIDTH * span;
  if (first + width * span > view.size) return undefined;
  if (span === 1) {
    const { entries, tile } = await readBundle(view, first);
    if (level === 0) return tile.subarray(0, width * DIGEST_BYTES);
    return encodeEntryBundle(entries.subarray(0, width * ENTRY_BYTES));
  }
  const hashes: Uint8Array[] = [];
  for (let slot = 0; slot < width; slot++) hashes.push(await subtreeRoot(view, first + slot * span, span));
  return concatAll(hashes);
}

/** The catalog has the root of each segment, and a footer that of each bundle. */
async function subtreeRoot(view: View, first: number, length: number): Promise<Uint8Array> {
  const part = await view.partAt(first);
  if (part.first === first && part.end === first + length) return entriesOf(part).root;
  if (length === TILE_WIDTH) return (await view.objects.entriesIndex(part)).summary(first).root;
  const half = length / 2;
  return nodeHash(hash, await subtreeRoot(view, first, half), await subtreeRoot(view, first + half, half));
}

/** Stops at the end of the bundle. */
export async function readHeaderItems(view: View, from: number, to: number): Promise<HeaderItem[]> {
  const { first, headers, systemPayloads } = await readBundle(view, from);
  return headers
    .slice(from - first, to - first)
    .map((header, at) => ({ header, payload: systemPayloads.get(from + at) }));
}
