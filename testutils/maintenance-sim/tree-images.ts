// Trees in memory with an image, so that a node can evict segments and still restart. The real
// images need a file system. This one is the entries and headers from which the trees were built.
import { digestsOf } from '../../src/server/state/balloon.ts';
import { LabelIndex, type HeaderRun } from '../../src/server/state/chains/label-index.ts';
import { type OpenHyper } from '../../src/server/state/hyper-disk/open-hyper.ts';
import { hyperReplay, indexReplay } from '../../src/server/state/hyper-disk/rebuild-hyper.ts';
import { type Entries } from '../../src/server/storage/segments/entries.ts';
import { HyperTree } from '../../src/core/trees/hyper/tree.ts';

export interface ImagePart {
  readonly first: number;
  readonly end: number;
  readonly digests: Uint8Array;
  readonly headers: HeaderRun;
}

/** Appends to `image`. */
export function treesWithImage(image: ImagePart[]): OpenHyper {
  return (view, { readHeaders, entries, persist }) => {
    const hyper = new HyperTree(view.hash);
    const index = new LabelIndex(view.hash);
    for (const { first, digests, headers } of image) {
      hyper.stage(digests, first);
      hyper.commit();
      index.check(headers, first);
      index.commit();
    }
    for (const { tree, step } of [hyperReplay(view, hyper), indexReplay(view, index, readHeaders!)])
      while (tree.version < view.history.size) step();
    const imagedSize = (): number => image.at(-1)?.end ?? 0;
    return Promise.resolve({
      hyper,
      index,
      imagedSize,
      async imageTrees() {
        const first = imagedSize();
        const end = hyper.version;
        if (first === end) return;
        const digests = digestsOf((entries as Entries).entries(first, end));
        const headers = readHeaders!(first, end);
        await persist();
        if (first === imagedSize()) image.push({ first, end, digests, headers });
      },
      maintain: () => undefined,
      prefetch: () => undefined,
      keysPerGib: () => 0,
      pinTreeFiles: () => ({ read: () => [], close: () => undefined }),
      close: () => Promise.resolve(),
    });
  };
}
