// Prefetches leaves into the page cache in parallel. Otherwise a batch would block on one disk read
// per key.
//
// With a warm cache this is pure overhead, so it is enabled by the measured miss rate. Only first
// reads are sampled: by the workers while prefetching, otherwise by batches.
import { NEEDED_WORDS } from '../../../core/trees/hyper/prefetch-plan.ts';
import { affordableThreads, startWorker, createPool } from '../../../core/base/workers.ts';
import { readLeaves, readSampled, type ReadSample } from './leaf-io.ts';
import { Int32List } from '../../../core/trees/hyper/slab.ts';

/** Disks serve many reads in parallel. */
const threads = (): number => affordableThreads(8);
/** Reads sampled per decision. */
const SAMPLE_SIZE = 256;
/** Prefetching is enabled if at least one in this many reads misses the cache. */
const READS_PER_MISS = 32;

const readers = createPool(threads, () => startWorker('reading-thread', import.meta.url));

export class ReadAhead {
  readonly #sample: ReadSample;
  readonly #stride: number;
  #isNeeded = false;
  /** Requests from this event loop iteration, batched to reduce messaging overhead. */
  readonly #needed = new Int32List();

  /** A read that takes at least `diskMs` counts as a page cache miss. */
  constructor(diskMs: number, stride: number) {
    this.#sample = { counts: new Int32Array(new SharedArrayBuffer(8)), diskMs };
    this.#stride = stride;
  }

  /** Returns whether to prefetch. Re-evaluated after each full sample. */
  decide(): boolean {
    const { counts } = this.#sample;
    if (counts[0]! >= SAMPLE_SIZE) {
      this.#isNeeded = READS_PER_MISS * counts[1]! >= counts[0]!;
      counts.fill(0);
    }
    return this.#isNeeded;
  }

  /** Like `readLeaves`, for a batch or a query. */
  read(fd: number, first: number, to: Int32Array): boolean {
    return this.#isNeeded ? readLeaves(fd, first, to) : readSampled(this.#sample, fd, first, to);
  }

  /** `needed` is the result of `neededLeaves`, with file numbers replaced by descriptors. */
  start(needed: Int32Array): void {
    if (this.#needed.length === 0) setImmediate(() => this.#send());
    for (const word of needed) this.#needed.push(word);
  }

  /** A failure, as for a file that was deleted meanwhile, only affects latency. */
  #send(): void {
    const { items, length } = this.#needed;
    const step = Math.ceil(length / NEEDED_WORDS / threads()) * NEEDED_WORDS;
    for (let at = 0; at < length; at += step) {
      const needed = items.slice(at, Math.min(at + step, length));
      void readers({ needed, stride: this.#stride, sample: this.#sample }, needed.byteLength);
    }
    this.#needed.length = 0;
  }
}
