// The threads that answer searches and build columns.
import { availableParallelism } from 'node:os';
import { createSemaphore } from '../../../core/base/concurrency-limit.ts';
import { QedError } from '../../../core/base/errors.ts';
import { memoryBudget, MIB } from '../../../core/base/memory/budget.ts';
import { createPool, HAS_THREADS, startWorker, type Pool } from '../../../core/base/workers.ts';
import { type SegmentFiles } from '../segments/types.ts';
import { inlineJobs, type ColumnJobs, type JobInput, type JobName, type JobOutput } from './jobs.ts';

export interface ThreadData {
  /** True for a thread that has a low priority. */
  readonly isBackground: boolean;
}

export interface ThreadJob {
  readonly directory: string;
  readonly name: JobName;
  readonly input: JobInput<JobName>;
  /** A flag in shared memory that is 1 once nobody waits for the result. */
  readonly cancelled: Int32Array;
}

export type ThreadResult = { readonly output: JobOutput<JobName> } | { readonly failure: string };

const SEARCHER_BYTES = 24 * MIB;
const BUILDER_BYTES = 80 * MIB;
/** A scan cannot count on more: it shares them with other searches, and needs the main thread. */
const SCAN_THREADS_MAX = 4;
/** Beside busier threads, a build of two seconds can take minutes. */
const SILENCE_MS_MAX = 15 * 60_000;
/** Parsing makes much garbage. With a bound on its heap, V8 also collects a thread sooner. */
const HEAP = { maxYoungGenerationSizeMb: 6, maxOldGenerationSizeMb: 256 };

const sharedNumber = () => new Int32Array(new SharedArrayBuffer(4));
const atMost = (...limits: number[]): number => Math.max(1, Math.floor(Math.min(...limits)));
const searchers = () => atMost(availableParallelism(), memoryBudget().searchThreads / SEARCHER_BYTES);
const builders = () => atMost(availableParallelism() / 3, memoryBudget().columnBuilds / BUILDER_BYTES);

function poolOf(size: () => number, isBackground: boolean): Pool<ThreadJob, ThreadResult> {
  const workerData: ThreadData = { isBackground };
  const start = () => startWorker('column-thread', import.meta.url, { workerData, resourceLimits: HEAP });
  // The pool never gives up after crashes, because nothing else would do its work.
  return createPool(size, start, SILENCE_MS_MAX, Infinity);
}

/** Holds each job back until a thread is idle. In a thread's queue, it could follow a long one. */
function unqueued(size: () => number): Pool<ThreadJob, ThreadResult> {
  const pool = poolOf(size, false);
  const threads = createSemaphore(size);
  return (job, bytes) => threads.run(() => pool(job, bytes));
}

/**
 * The pool has one more thread than a tenant may use, so that a short search need not wait for a
 * long step.
 */
const searchPool = unqueued(() => searchers() + 1);
/**
 * Separate, so that the newest events do not wait for the build of a whole segment. Their build is
 * not background work: every search scans them until it is done.
 */
const buildPools: Partial<Record<JobName, Pool<ThreadJob, ThreadResult>>> = {
  buildSealed: poolOf(builders, true),
  buildSealedAtOnce: poolOf(builders, false),
  buildPacked: poolOf(() => 1, false),
};

/** For the files in `directory`. No job falls back to the main thread, which appends need. */
export function threadJobs(files: SegmentFiles, directory: string): ColumnJobs {
  const inline = inlineJobs(files);
  if (!HAS_THREADS) return inline;

  async function run<Name extends JobName>(name: Name, input: JobInput<Name>, signal?: AbortSignal) {
    signal?.throwIfAborted();
    const cancelled = sharedNumber();
    const cancel = () => Atomics.store(cancelled, 0, 1);
    signal?.addEventListener('abort', cancel);
    const job = { directory, name, input, cancelled };
    // Callers bound their jobs in flight, so the pool need only count them.
    const result = await (buildPools[name] ?? searchPool)(job, 1);
    signal?.removeEventListener('abort', cancel);
    signal?.throwIfAborted();
    if (result && 'output' in result) return result.output as JobOutput<Name>;
    throw new QedError('busy', `cannot use the columns: ${result?.failure ?? 'no thread has responded'}`, {
      hint: 'Retry, or use another node. The complete search does not need columns.',
    });
  }
  const scanRate = inline.scanRate * Math.min(searchers(), SCAN_THREADS_MAX);
  return { ...inline, searchers: searchers(), builders: builders(), scanRate, run };
}
