// Bounds the garbage of a thread. V8 schedules collections by its heap, and lets each thread pile
// up about 100 MB of dead buffers beside it. Collecting later does not undo that: malloc keeps the
// peak of each thread for reuse.
//
// V8's own heap limits are no substitute. They ignore buffers, and reaching one ends the process.
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { MIB, type MemoryBudget } from './budget.ts';

type Collect = (options?: { readonly type: 'minor' }) => void;

let collect: Collect | undefined;

/** Node has no other way to start a collection without a flag on its command line. */
function exposeCollector(): Collect {
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc') as Collect;
}

/** Returns a function that collects if `measure` has grown by `bytes` since its lowest point. */
function collectAfter(bytes: number, measure: () => number, type: 'minor' | 'major'): () => void {
  let lowest = Infinity;
  return () => {
    const used = measure();
    lowest = Math.min(lowest, used);
    if (used - lowest < bytes) return;
    collect ??= exposeCollector();
    if (type === 'minor') collect({ type });
    else collect();
    // Buffers are freed in the background, so only later calls see what was live.
    lowest = used;
  };
}

const bufferBytes = (): number => getHeapStatistics().external_memory;

function allocatedBytes(): number {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

/** Leaves out the young generation, which has a fixed size and is collected often. */
function retainedBytes(): number {
  const old = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith('new_'));
  return old.reduce((sum, space) => sum + space.space_used_size, bufferBytes());
}

/** Returns a function for a worker thread to call between jobs, when hardly anything is live. */
export function createThreadCollector(): () => void {
  const young = collectAfter(4 * MIB, bufferBytes, 'minor');
  const old = collectAfter(16 * MIB, retainedBytes, 'major');
  return () => {
    young();
    old();
  };
}

const CHECK_EVERY_MS = 50;
/** Below this part of the limit, V8's own schedule is cheaper and has shorter pauses. */
const PRESSURE = 0.85;
/** The pause after a collection, as a multiple of its duration. */
const PAUSE_FACTOR = 9;
/** The same once the room for columns is in use too. Speed then matters less than the limit. */
const URGENT_PAUSE_FACTOR = 2;

/** Bounds the garbage of the main thread near the limit. Returns the function that stops it. */
export function watchMemory(
  { limit, garbage, searchThreads, columnBuilds, columnTables }: MemoryBudget,
  onExceeded: (resident: number) => void,
): () => void {
  const check = collectAfter(garbage, allocatedBytes, 'major');
  // A search or a build can start at any time, so garbage must not fill their room.
  const pressure = PRESSURE * (limit - searchThreads - columnBuilds - columnTables);
  let checkAt = 0;
  const timer = setInterval(() => {
    const resident = process.memoryUsage.rss();
    if (resident > limit) onExceeded(resident);
    const begin = performance.now();
    if (resident < pressure || begin < checkAt) return;
    check();
    const end = performance.now();
    checkAt = end + (resident < PRESSURE * limit ? PAUSE_FACTOR : URGENT_PAUSE_FACTOR) * (end - begin);
  }, CHECK_EVERY_MS).unref();
  return () => clearInterval(timer);
}
