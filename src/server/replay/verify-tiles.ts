// Verifies all tiles under a checkpoint. Throws `archive-damaged`, naming the missing or corrupt
// file.
import { levelsAt } from '../../core/trees/history/position.ts';
import { createConcurrencyLimiter } from '../../core/base/concurrency-limit.ts';
import { type Bundle, type Tree } from './tile-reader.ts';
import { widthAt } from '../../core/trees/history/tlog-tiles.ts';

const CONCURRENCY = 16;

/**
 * Yields bundles in order from `from`. Verifies level-0 tiles concurrently and higher levels last.
 */
export async function* verifyTiles(tree: Tree, from = 0, to = tree.size): AsyncGenerator<Bundle> {
  const limiter = createConcurrencyLimiter(CONCURRENCY);
  for await (const bundle of tree.bundles(from, to)) {
    await limiter.run(() => tree.hashes(0, bundle.name.index));
    yield bundle;
  }
  for (let level = 1; to === tree.size && level < levelsAt(tree.size); level++)
    for (let index = 0; widthAt(tree.size, level, index) > 0; index++) await tree.hashes(level, index);
  await limiter.end();
}
