// A worker stages half of each large batch while the tree's owning thread stages the other half
// (batch-insert.ts). The trie is in shared memory. Only the owner writes to it, and never while the
// worker reads.
import { availableParallelism } from 'node:os';
import { MessageChannel, type MessagePort, receiveMessageOnPort, type Worker } from 'node:worker_threads';
import { type ParallelStager } from '../../trees/hyper/batch-insert.ts';
import { type Staged } from '../../trees/hyper/stager.ts';
import { type Trie, type TrieMemory } from '../../trees/hyper/trie.ts';
import { startWorker } from '../../base/workers.ts';

export interface StagingLimits {
  /** With fewer buckets, the tree is fast enough without a second thread. */
  readonly bucketsMin: number;
  /** Base timeout, plus 1 ms per leaf. On timeout, the worker is terminated for good. */
  readonly timeoutMs: number;
}

const LIMITS: StagingLimits = { bucketsMin: 10_000, timeoutMs: 2_000 };

export interface ThreadData {
  readonly port: MessagePort;
  /** Words per leaf. */
  readonly stride: number;
  /** How many responses the thread has sent. */
  readonly responses: Int32Array;
}

export interface StagingTask {
  readonly leaves: Int32Array;
  readonly reference: number;
  readonly top: number;
  /** Undefined if unchanged since the last task. */
  readonly memory: TrieMemory | undefined;
  readonly bucketMax: number;
  /** The open leaf files, by number. */
  readonly fds: ReadonlyMap<number, number>;
}

export class StagingWorker implements ParallelStager {
  readonly #fds: () => ReadonlyMap<number, number>;
  readonly #limits: StagingLimits;
  readonly #responses = new Int32Array(new SharedArrayBuffer(4));
  #worker: Worker | undefined;
  #port: MessagePort | undefined;
  #isReady = false;
  #requests = 0;
  /** Number of leaves in the last task. */
  #leaves = 0;
  #memory: TrieMemory | undefined;

  /** `fds` returns the open leaf files. */
  constructor(fds: () => ReadonlyMap<number, number>, limits = LIMITS) {
    this.#fds = fds;
    this.#limits = limits;
  }

  /** Number of tasks the worker has completed. */
  get responses(): number {
    return Atomics.load(this.#responses, 0);
  }

  begin = (trie: Trie, leaves: Int32Array, reference: number, top: number): boolean => {
    if (trie.bucketCount < this.#limits.bucketsMin) return false;
    if (this.#worker === undefined) this.#start(trie.stride);
    if (!this.#isReady) return false;
    const { memory, bucketMax } = trie;
    const isSame = memory.every((chunks, i) => chunks === this.#memory?.[i]);
    this.#memory = memory;
    this.#port?.postMessage({
      ...{ leaves, reference, top, bucketMax, fds: this.#fds() },
      memory: isSame ? undefined : memory,
    } satisfies StagingTask);
    this.#requests += 1;
    this.#leaves = leaves.length / trie.stride;
    return true;
  };

  end = (): Staged | undefined => {
    const before = this.#requests - 1;
    const { timeoutMs } = this.#limits;
    if (Atomics.wait(this.#responses, 0, before, timeoutMs + this.#leaves) === 'timed-out') {
      this.close();
      return undefined;
    }
    return receiveMessageOnPort(this.#port!)?.message as Staged | undefined;
  };

  #start(stride: number): void {
    if (availableParallelism() === 1) return;
    const { port1, port2 } = new MessageChannel();
    const data: ThreadData = { port: port2, responses: this.#responses, stride };
    this.#worker = startWorker('staging-thread', import.meta.url, {
      workerData: data,
      transferList: [port2],
    });
    this.#worker.on('error', () => this.close());
    this.#port = port1;
    port1.once('message', () => (this.#isReady = true));
    port1.unref();
  }

  close(): void {
    this.#isReady = false;
    this.#port?.close();
    void this.#worker?.terminate();
  }
}
