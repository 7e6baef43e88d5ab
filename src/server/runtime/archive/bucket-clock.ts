// Compares the node's clock with that of its bucket. A lone node has no peer to notice that its
// clock is minutes off, while verifiers reject a snapshot that is dated five minutes ahead.
//
// The comparison only warns. It never confirms the clock (safety/guarded-clock.ts).
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { repeat } from '../../../core/base/sleep.ts';
import { type Warning } from '../health.ts';
import { type BackgroundTask } from '../node.ts';

const MINUTE_MS = 60_000;
/** Less than `SKEW_MS`, so that the operator hears of a drifting clock before the clients do. */
const DIFFERENCE_MS_MAX = 3 * MINUTE_MS;

export interface BucketClock extends BackgroundTask {
  readonly warning: () => Warning | undefined;
}

export function watchBucketClock(store: Pick<ObjectStore, 'name' | 'time'>, now: () => number): BucketClock {
  /** How far the node was at least ahead at the last comparison. Negative if it was behind. */
  let aheadMs = 0;

  const stop = repeat(MINUTE_MS, async () => {
    const sentAt = now();
    // The duties report a bucket that does not respond.
    const theirs = await store.time?.().catch(() => undefined);
    // The bucket read its clock at some time during the request, which may have been slow.
    if (theirs !== undefined) aheadMs = Math.max(0, sentAt - theirs) + Math.min(0, now() - theirs);
  });

  return {
    warning() {
      if (Math.abs(aheadMs) <= DIFFERENCE_MS_MAX) return undefined;
      const minutes = Math.round(Math.abs(aheadMs) / MINUTE_MS);
      return {
        code: 'clock-differs',
        message: `the clock is ${minutes} minutes ${aheadMs > 0 ? 'ahead of' : 'behind'} that of ${store.name}`,
        hint: 'Synchronize the clock of this machine with NTP. If that clock is right, correct the clock of the object store. The node compares the two clocks every minute.',
      };
    },
    // A request to a hung bucket ends only when the store is closed, after the node.
    close: () => void stop(),
  };
}
