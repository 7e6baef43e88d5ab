// Requires progress while snapshots wait. A blocked sink or an endless backfill fails no request,
// so reporting errors alone would leave the publisher healthy.
import { BACKLOG_MS, trackDrops, type Conditions } from '../runtime/alerts/conditions.ts';
import { type DeliveryWorker } from '../runtime/delivery/delivery-worker.ts';

export interface WatchdogOptions {
  readonly conditions: Pick<Conditions, 'set'>;
  readonly workers: readonly Pick<DeliveryWorker, 'name' | 'stats'>[];
  /** How long the oldest snapshot from gossip has waited for the journal. */
  readonly waitedMs: () => number;
  readonly now: () => number;
}

export interface Watchdog {
  /** Must be called regularly. */
  readonly watch: () => void;
  /** Reports a snapshot from gossip that was discarded. */
  readonly drop: () => void;
}

const OUTAGE_MS = 30_000;

export function createWatchdog({ conditions, workers, waitedMs, now }: WatchdogOptions): Watchdog {
  const drops = trackDrops(conditions, now);
  const deliveredBefore = new Map<string, number>();
  return {
    watch() {
      for (const { name, stats } of workers) {
        const { delivered, waiting, failure = 'the delivery does not complete' } = stats();
        if (waiting === 0 || delivered !== deliveredBefore.get(name)) conditions.set('outage', name);
        deliveredBefore.set(name, delivered);
        const message = `cannot deliver snapshots to ${name}: ${failure}`;
        if (waiting > 0) conditions.set('outage', name, { message }, OUTAGE_MS);
      }
      const message = 'snapshots from gossip are waiting for a backfill from the log that does not end';
      conditions.set('outage', 'backlog', waitedMs() >= BACKLOG_MS ? { message } : undefined);
      drops.watch();
    },
    drop: () => drops.add(1),
  };
}
