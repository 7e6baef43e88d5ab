// Worker threads, and pools of them that evaluate one pure function. A pool is only an accelerator:
// whenever it has no result, the caller evaluates the function itself and reports any error.
import { availableParallelism } from 'node:os';
import { parentPort, Worker, type WorkerOptions } from 'node:worker_threads';
import { memoryBudget, MIB } from './memory/budget.ts';
import { createThreadCollector } from './memory/garbage.ts';

const IS_COMPILED = !import.meta.url.endsWith('.ts');
/** Uncompiled sources get no threads, which keeps simulations deterministic. */
export const HAS_THREADS = IS_COMPILED;
/** Per thread. It admits all bundles of a segment. */
export const QUEUED_MAX = 256;
export const QUEUED_BYTES_MAX = 32 * 1024 * 1024;
/** A pool gives up after this many crashes without a response in between. */
export const CRASHES_MAX = 3;
/** A job takes less than a second. A thread that owes a response for this long has crashed. */
const SILENCE_MS_MAX = 15_000;

/** Uncompiled sources need a loader, and worker threads do not inherit that of the main thread. */
function typeScriptLoader(): string {
  const code = `import { register } from ${JSON.stringify(import.meta.resolve('tsx/esm/api'))}; register();`;
  return `data:text/javascript,${encodeURIComponent(code)}`;
}

/** The file is beside the module `base`. List it in scripts/bundle-programs.js. */
export function startWorker(name: string, base: string, options?: WorkerOptions): Worker {
  const worker = new Worker(new URL(`./${name}.${IS_COMPILED ? 'js' : 'ts'}`, base), {
    // Most threads make little garbage. By default, each would let it grow to 48 MB.
    resourceLimits: { maxYoungGenerationSizeMb: 3 },
    ...options,
    execArgv: IS_COMPILED ? [] : ['--import', typeScriptLoader()],
  });
  // Do not keep the process alive.
  worker.unref();
  return worker;
}

/** Leaves one core to the main thread. */
export function poolSize(max: number): number {
  return HAS_THREADS ? Math.min(max, availableParallelism() - 1) : 0;
}

/** How many threads a pool may have within the memory limit. */
export function affordableThreads(max: number, threadBytes = 12 * MIB): number {
  return Math.min(max, 1 + Math.floor(memoryBudget().threads / threadBytes));
}

/**
 * `bytes` is the size of the input, which is copied. Never rejects: the result is undefined if the
 * pool is empty or full, if the function throws, and if the thread crashes.
 */
export type Pool<Input, Output> = (input: Input, bytes: number) => Promise<Output | undefined>;

interface Thread<Output> {
  readonly worker: Worker;
  /** In the order of the responses. */
  readonly jobs: ((output?: Output) => void)[];
  readonly watchdog: NodeJS.Timeout;
  bytes: number;
}

/** Threads start on demand. Jobs queue in the threads, which never wait for the event loop. */
export function createPool<Input, Output>(
  size: number | (() => number),
  start: () => Worker,
  silenceMsMax = SILENCE_MS_MAX,
  crashesMax = CRASHES_MAX,
): Pool<Input, Output> {
  const threads = new Set<Thread<Output>>();
  const sizeOf = typeof size === 'number' ? () => size : size;
  let crashes = 0;

  function reportCrash(error: unknown): void {
    crashes += 1;
    process.emitWarning(`a worker thread failed: ${String(error)}`);
  }

  function addThread(worker: Worker): Thread<Output> {
    const watchdog = setTimeout(() => thread.jobs.length > 0 && fail('it did not respond'), silenceMsMax);
    const thread: Thread<Output> = { worker, jobs: [], watchdog: watchdog.unref(), bytes: 0 };
    function fail(error: unknown): void {
      if (!threads.delete(thread)) return;
      void worker.terminate();
      reportCrash(error);
      for (const finish of thread.jobs.splice(0)) finish();
    }
    worker.on('message', (output?: Output) => {
      crashes = 0;
      watchdog.refresh();
      thread.jobs.shift()?.(output);
      if (thread.jobs.length === 0) worker.unref();
    });
    worker.on('error', fail).on('exit', () => fail('it exited'));
    threads.add(thread);
    return thread;
  }

  function leastLoaded(): Thread<Output> | undefined {
    const [best] = [...threads].sort((a, b) => a.bytes - b.bytes);
    if (best?.jobs.length === 0 || threads.size >= sizeOf() || crashes >= crashesMax) return best;
    try {
      return addThread(start());
    } catch (error) {
      reportCrash(error);
      return best;
    }
  }

  return (input, bytes) => {
    const thread = leastLoaded();
    if (!thread || thread.jobs.length >= QUEUED_MAX || thread.bytes >= QUEUED_BYTES_MAX)
      return Promise.resolve(undefined);
    thread.worker.postMessage(input);
    thread.worker.ref();
    if (thread.jobs.length === 0) thread.watchdog.refresh();
    thread.bytes += bytes;
    return new Promise((resolve) => {
      thread.jobs.push((output) => {
        thread.bytes -= bytes;
        resolve(output);
      });
    });
  };
}

/** The main loop of a pool's thread. */
export function serve(evaluate: (input: never) => unknown): void {
  const collectGarbage = createThreadCollector();
  parentPort!.on('message', (input: unknown) => {
    try {
      parentPort!.postMessage(evaluate(input as never));
    } catch {
      parentPort!.postMessage(undefined);
    }
    collectGarbage();
  });
}
