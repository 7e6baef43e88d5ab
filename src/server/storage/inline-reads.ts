// Decides whether a short read may skip the thread pool, whose round trip costs several times as
// much as a copy from the page cache. Node cannot ask whether bytes are cached, so it times reads.
//
// Gain, for a log that exceeds the node's caches: about 18 % more pages of 50 scattered events per
// second, at 14 % less CPU time each.
import { type Clock } from '../../core/base/clock.ts';

/** A longer read has waited for the disk, the CPU or the garbage collector. */
const CACHED_MS_MAX = 0.2;
/** After this many fast reads, a single slow one does not indicate a slow disk. */
const FAST_READS_MIN = 8;
/** Limits waiting for a slow disk to one read at a time, and to 2 % of this thread's time. */
const BACKOFF_FACTOR = 50;
/** Later reads wait for the next turn of the event loop, which lets appends proceed. */
const TURN_MS_MAX = 3;

/** The function runs `read`, or returns undefined if the caller must use the thread pool. */
export function createInlineReads(clock: Pick<Clock, 'now' | 'soon'>) {
  let resumeAt = -Infinity;
  let fastReads = 0;
  let turn: { readonly endsAt: number; readonly ended: Promise<void> } | undefined;

  async function endTurn(): Promise<void> {
    await new Promise<void>((resolve) => clock.soon(resolve));
    turn = undefined;
  }

  function record(start: number, elapsed: number): void {
    const isFast = elapsed <= CACHED_MS_MAX;
    if (!isFast && fastReads < FAST_READS_MIN) resumeAt = start + BACKOFF_FACTOR * elapsed;
    fastReads = isFast ? fastReads + 1 : 0;
  }

  return async (read: () => Uint8Array): Promise<Uint8Array | undefined> => {
    let start = clock.now();
    for (; turn && start >= turn.endsAt; start = clock.now()) await turn.ended;
    if (start < resumeAt) return undefined;
    turn ??= { endsAt: start + TURN_MS_MAX, ended: endTurn() };
    try {
      return read();
    } finally {
      record(start, clock.now() - start);
    }
  };
}
