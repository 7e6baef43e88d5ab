import { type LeafFiles } from '../../src/core/trees/hyper/buckets.ts';
import { type Eviction } from '../../src/core/trees/hyper/evict.ts';
import { LEAF_WORDS } from '../../src/core/trees/hyper/leaf.ts';
import { mergeLeaves } from '../../src/core/trees/hyper/merge-leaves.ts';

/** Leaf files in memory. */
export class MemoryLeafFiles implements LeafFiles {
  /** No leaves are in file 0. */
  readonly #files = [new Int32Array(0)];
  readonly #stride: number;

  constructor(stride = LEAF_WORDS) {
    this.#stride = stride;
  }

  read(file: number, first: number, count: number, to: Int32Array): void {
    to.set(this.#files[file]!.subarray(first * this.#stride, (first + count) * this.#stride));
  }

  corrupt(file: number, why: string): never {
    throw new Error(`file ${file}: ${why}`);
  }

  write(parts: readonly Eviction[]): number {
    const file = new Int32Array(parts.reduce((sum, { count }) => sum + count * this.#stride, 0));
    let at = 0;
    for (const part of parts)
      at += mergeLeaves(this.#stride, this.#evicted(part), part, file.subarray(at)).length;
    return this.#files.push(file.subarray(0, at)) - 1;
  }

  #evicted({ extents, leaves, count }: Eviction): Int32Array {
    const evicted = new Int32Array(count * this.#stride - leaves.length);
    let at = 0;
    for (const extent of extents) {
      this.read(extent.file, extent.first, extent.count, evicted.subarray(at));
      at += extent.count * this.#stride;
    }
    return evicted;
  }
}
