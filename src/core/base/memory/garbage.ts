// Bounds the garbage of a thread. V8 schedules collections by its heap, and lets each thread pile
// up about 100 MB of dead buffers beside it. Collecting later does not undo that: malloc keeps the
// peak of each thread for reuse.
//
// V8's own heap limits are no substitute. They ignore buffers, and reaching one ends the process.
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { measureMemory, runInNewContext } from 'node:vm';
import { MIB, type MemoryBudget } from './budget.ts';

type Gc = (options: { readonly type: 'minor' }) => void;

let gc: Gc | undefined;

/**
 * Obtains V8's `gc` function at run time. Node has no other way to start a minor collection without
 * a flag on its command line.
 */
function exposeGc(): Gc {
  setFlagsFromString('--expose-gc');
  // On busy cores, the thread that would free dead buffers falls behind those that make them.
  setFlagsFromString('--no-concurrent-array-buffer-sweeping');
  return runInNewContext('gc') as Gc;
}

function collectYoung(): undefined {
  (gc ??= exposeGc())({ type: 'minor' });
}

/**
 * Starts an ordinary, incremental collection, which Node offers only as part of a measurement.
 * `gc()` would stop the thread, and discard the optimized code of every class that has no live
 * instance. Compiling that again and again took a quarter of two cores.
 */
function collectAll(): Promise<unknown> {
  // The first call of `measureMemory` warns that it is experimental. Hide that from operators.
  const emitWarning: unknown = Reflect.get(process, 'emitWarning');
  process.emitWarning = () => undefined;
  try {
    return measureMemory({ execution: 'eager' });
  } finally {
    Object.assign(process, { emitWarning });
  }
}

/** Returns a function that collects if `measure` has grown by `bytes` since its lowest point. */
function collectAfter(
  bytes: number,
  measure: () => number,
  collect: () => Promise<unknown> | undefined,
): () => void {
  let lowest = Infinity;
  const restart = () => void (lowest = measure());
  return () => {
    const used = measure();
    lowest = Math.min(lowest, used);
    if (used - lowest < bytes) return;
    void collect()?.then(restart, restart);
    restart();
  };
}

const bufferBytes = (): number => getHeapStatistics().external_memory;

/**
 * The size of the old generation and all buffers. The young generation is left out, because it has
 * a fixed size and is collected often.
 */
function retainedBytes(): number {
  const old = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith('new_'));
  return old.reduce((sum, space) => sum + space.space_used_size, bufferBytes());
}

/**
 * Returns a function that collects garbage. A worker thread calls it between jobs, when few objects
 * are live.
 */
export function createThreadCollector(): () => void {
  const young = collectAfter(4 * MIB, bufferBytes, collectYoung);
  const old = collectAfter(16 * MIB, retainedBytes, collectAll);
  return () => {
    young();
    old();
  };
}

const CHECK_EVERY_MS = 50;
/**
 * Growth of buffers that triggers a minor collection. Most buffers of a request die young, and a
 * minor collection frees them in a millisecond.
 */
const YOUNG_BUFFER_BYTES = 8 * MIB;
/**
 * Fraction of the limit above which collections are forced. Below it, V8's own schedule is cheaper.
 */
const PRESSURE = 0.85;

/** Bounds the garbage of the main thread near the limit. Returns the function that stops it. */
export function watchMemory(
  { limit, garbage, searchThreads, columnBuilds, columnTables }: MemoryBudget,
  onExceeded: (resident: number) => void,
): () => void {
  const young = collectAfter(YOUNG_BUFFER_BYTES, bufferBytes, collectYoung);
  const old = collectAfter(garbage, retainedBytes, collectAll);
  // A search or a build can start at any time, so garbage must not fill the memory reserved for
  // them.
  const pressure = PRESSURE * (limit - searchThreads - columnBuilds - columnTables);
  const timer = setInterval(() => {
    const resident = process.memoryUsage.rss();
    if (resident > limit) onExceeded(resident);
    if (resident < pressure) return;
    young();
    old();
  }, CHECK_EVERY_MS).unref();
  return () => clearInterval(timer);
}
