// The hashes that the history tree has for bundles. Only the tree's right edge is in memory, so a
// stored tile counts only once it matches the tile above it.
import { Lru } from '../../../core/base/lru.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { perfectRoot } from '../../../core/trees/history/merkle.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { type HistoryView } from '../../../core/trees/history/reader.ts';
import { hashAt } from '../../../core/trees/history/tile.ts';
import { tileBytes, widthAt } from '../../../core/trees/history/tlog-tiles.ts';
import { rootOfHashes } from '../../storage/sealed/entries-object.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { bundleOf } from '../../storage/segments/layout.ts';
import { corrupt } from '../../storage/store.ts';

/** A check goes through one segment after another, and each needs one tile of every level. */
const CACHE_TILES = 16;

/** Each range is a bundle, or the start of one. */
export class LoggedHashes {
  readonly #view: () => HistoryView;
  /** Full tiles that have been verified, by level and index. */
  readonly #tiles = new Lru<string, Uint8Array>(CACHE_TILES);

  constructor(view: () => HistoryView) {
    this.#view = view;
  }

  /** The Merkle tree hash of the entries. For a full bundle, no segment file is read. */
  root(range: VersionRange): Uint8Array {
    return range.end - range.first === TILE_WIDTH
      ? this.#hashOfTile(0, bundleOf(range.first))
      : rootOfHashes(this.#view().hash, this.leaves(range));
  }

  /** The concatenated leaf hashes of the entries. */
  leaves({ first, end }: VersionRange): Uint8Array {
    return this.#tile(0, bundleOf(first)).subarray(0, (end - first) * DIGEST_BYTES);
  }

  #hashOfTile(level: number, index: number): Uint8Array {
    return hashAt(this.#tile(level + 1, bundleOf(index)), index % TILE_WIDTH);
  }

  #tile(level: number, index: number): Uint8Array {
    const view = this.#view();
    const width = widthAt(view.history.size, level, index);
    if (width < TILE_WIDTH) return tileBytes(view, { level, index, width });
    return this.#tiles.get(`${level} ${index}`, () => {
      const hashes = new Uint8Array(tileBytes(view, { level, index, width }));
      if (equalBytes(perfectRoot(view.hash, hashes), this.#hashOfTile(level, index))) return hashes;
      throw corrupt(`hash tile ${index} of level ${level} does not match the history tree`);
    });
  }
}
