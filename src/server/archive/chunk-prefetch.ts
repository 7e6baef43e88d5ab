// Prefetches chunks for a scan, so that the source works while the reader verifies.
import { type File } from '../storage/archive-files.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';
import { bundleEnd } from './chunks.ts';

export interface Scan {
  /** The version after the last one that will be read. */
  readonly end: number;
  /** Stops prefetching. */
  readonly signal: AbortSignal;
}

export const IN_FLIGHT_MAX = 6;
/** Enough for a typical segment of the replay. Requests in flight may exceed the size. */
export const CHUNKS_MAX = 80;
export const BYTES_MAX = 32 * 1024 * 1024;

type Fetched = Promise<File | undefined>;

/** Returns a function that gets the chunk at `from`. Only reads of several bundles prefetch. */
export function prefetchChunks(
  get: (first: number) => Fetched,
  { end, signal }: Scan,
): (from: number, to: number) => Fetched {
  const ahead = new Map<number, { readonly chunk: Fetched; bytes: number }>();
  let next = 0;
  let inFlight = 0;

  const hasRoom = (): boolean =>
    ahead.size < CHUNKS_MAX && [...ahead.values()].reduce((sum, { bytes }) => sum + bytes, 0) < BYTES_MAX;

  function fill(): void {
    for (; next < end && inFlight < IN_FLIGHT_MAX && !signal.aborted && hasRoom(); next += TILE_WIDTH) {
      const slot = { chunk: get(next), bytes: 0 };
      ahead.set(next, slot);
      inFlight += 1;
      slot.chunk.then(
        (file) => {
          inFlight -= 1;
          slot.bytes = file?.bytes.length ?? 0;
          fill();
        },
        // The reader gets the error when it reaches the chunk.
        () => (inFlight -= 1),
      );
    }
  }

  return async (from, to) => {
    const prefetched = ahead.get(from)?.chunk;
    const chunk = prefetched ?? get(from);
    ahead.delete(from);
    if (to > bundleEnd(from)) {
      for (const skipped of ahead.keys()) if (skipped < from) ahead.delete(skipped);
      next = Math.max(next, bundleEnd(from));
      fill();
    }
    // Without a turn of the event loop, no request would complete until the queue is empty.
    if (prefetched) await new Promise((resolve) => setImmediate(resolve));
    return chunk;
  };
}
