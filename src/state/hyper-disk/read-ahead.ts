// Prefetches leaves into the page cache in parallel. Otherwise a batch would block on one disk read
// per key.
//
// With a warm cache this is pure overhead, so it is enabled by the measured miss rate. Only first
// reads are sampled: by the workers while prefetching, otherwise by batches.
import { type Worker } from 'node:worker_threads';
import { NEEDED_WORDS } from '../../trees/hyper/prefetch-plan.ts';
import { ReadCounts, readLeaves } from './read-leaves.ts';
import { startWorker } from '../../base/workers.ts';

/** Disks serve many reads in parallel, but each thread costs 8 MB. */
const THREADS = 8;
/** Reads sampled per decision. */
const SAMPLE_SIZE = 256;
/** Prefetching is enabled if at least one in this many reads misses the cache. */
const READS_PER_MISS = 32;

export interface ReadingThreadData {
  readonly counts: Int32Array;
  readonly diskMs: number;
  /** Words per leaf. */
  readonly stride: number;
}

export class ReadAhead {
  readonly #data: ReadingThreadData;
  readonly #own: ReadCounts;
  #threads: readonly Worker[] = [];
  #isNeeded = false;
  /** Requests from this event loop iteration, batched to reduce messaging overhead. */
  #requests: Int32Array[] = [];

  /** A read that takes at least `diskMs` counts as a page cache miss. */
  constructor(diskMs: number, stride: number) {
    const counts = new Int32Array(new SharedArrayBuffer(8));
    this.#data = { counts, diskMs, stride };
    this.#own = new ReadCounts(counts, diskMs);
  }

  /** Returns whether to prefetch. Re-evaluated after each full sample. */
  decide(): boolean {
    const { counts } = this.#data;
    if (counts[0]! >= SAMPLE_SIZE) {
      this.#isNeeded = READS_PER_MISS * counts[1]! >= counts[0]!;
      counts.fill(0);
    }
    return this.#isNeeded;
  }

  /** Like `readLeaves`, for a batch or a query. */
  read(fd: number, first: number, to: Int32Array): boolean {
    return this.#isNeeded ? readLeaves(fd, first, to) : this.#own.read(fd, first, to);
  }

  /** `needed` is the result of `neededLeaves`, with file numbers replaced by descriptors. */
  start(needed: Int32Array): void {
    if (this.#requests.length === 0) setImmediate(() => this.#send(this.#requests.splice(0)));
    this.#requests.push(needed);
  }

  #send(requests: readonly Int32Array[]): void {
    // Closed since this call was scheduled.
    if (requests.length === 0) return;
    // Ignore worker errors: prefetching only affects latency.
    const startReader = (): Worker =>
      startWorker('reading-thread', import.meta.url, { workerData: this.#data }).on('error', () => undefined);
    if (this.#threads.length === 0) this.#threads = Array.from({ length: THREADS }, startReader);
    for (const [i, thread] of this.#threads.entries())
      thread.postMessage(requests.map((needed) => partOf(needed, i)));
  }

  async close(): Promise<void> {
    this.#requests = [];
    await Promise.all(this.#threads.map((thread) => thread.terminate()));
  }
}

function partOf(needed: Int32Array, thread: number): Int32Array {
  const length = Math.ceil(needed.length / NEEDED_WORDS / THREADS) * NEEDED_WORDS;
  return needed.slice(thread * length, (thread + 1) * length);
}
