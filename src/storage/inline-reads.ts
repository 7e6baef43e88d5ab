// Decides whether a short read may skip the thread pool, whose round trip costs several times as
// much as a copy from the page cache. Node cannot ask whether bytes are cached, so it times reads.
import { type Clock } from '../base/clock.ts';

/** A longer read has probably waited for the disk. */
const CACHED_MS_MAX = 0.2;
/** Limits waiting for the disk to one read at a time, and to 2 % of this thread's time. */
const BACKOFF_FACTOR = 50;
/** Later reads of the same turn of the event loop use the pool, which lets appends proceed. */
const TURN_MS_MAX = 5;

/** The function runs `read`, or returns undefined if the caller must use the thread pool. */
export function createInlineReads(clock: Pick<Clock, 'now' | 'soon'>) {
  let resumeAt = -Infinity;
  let turnEndsAt: number | undefined;
  return (read: () => Uint8Array): Uint8Array | undefined => {
    const start = clock.now();
    if (start < resumeAt) return undefined;
    if (turnEndsAt === undefined) clock.soon(() => (turnEndsAt = undefined));
    turnEndsAt ??= start + TURN_MS_MAX;
    if (start >= turnEndsAt) return undefined;
    try {
      return read();
    } finally {
      const elapsed = clock.now() - start;
      if (elapsed > CACHED_MS_MAX) resumeAt = start + BACKOFF_FACTOR * elapsed;
    }
  };
}
