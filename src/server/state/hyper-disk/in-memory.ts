import { LabelIndex } from '../chains/label-index.ts';
import { rebuildHyper, rebuildIndex } from './rebuild-hyper.ts';
import type { OpenHyper } from './open-hyper.ts';

/** Rebuilds both trees from all entries and headers on every open. */
export const hyperInMemory: OpenHyper = (view, { readHeaders }) =>
  Promise.resolve({
    hyper: rebuildHyper(view),
    index: readHeaders ? rebuildIndex(view, readHeaders) : new LabelIndex(view.hash),
    maintain: () => undefined,
    prefetch: () => undefined,
    imagedSize: () => 0,
    imageTrees: () => Promise.resolve(),
    keysPerGib: () => 0,
    pinTreeFiles: () => ({ read: () => [], close: () => undefined }),
    close: () => Promise.resolve(),
  });
