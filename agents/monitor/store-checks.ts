// Adds snapshots from stores to the journal, which compares them with those from gossip and the
// log. A signed conflicting snapshot, whether the store served or rejected it, is evidence of a
// fork.
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { conflictAlert } from '../runtime/snapshots/fork-alert.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { createSnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { conflictsOf } from '../store/conflicts.ts';
import { watchStore, type StoreWatchOptions } from '../store/cross-check.ts';
import { type HeadTracker } from '../runtime/snapshots/head-tracker.ts';
import { type FollowTiming } from '../runtime/log/follower.ts';

export interface StoresOptions extends WatchContext, FollowTiming, Pick<StoreWatchOptions, 'nodeLists'> {
  readonly stores: readonly Pick<StoreWatchOptions, 'url' | 'inventory'>[];
  readonly recentSnapshots?: number | undefined;
  readonly apiKey: string | undefined;
  readonly transport: Transport;
  readonly journal: Journal;
  readonly readiness: Readiness;
  readonly tracker: HeadTracker;
  /** Called on a local disk failure. */
  readonly onFailure: (error: unknown) => void;
}

/**
 * Lag allowance of stores relative to nodes. A publisher backfills missed snapshots only every ten
 * seconds, after newer ones.
 */
const STORE_LAG_FACTOR = 3;

export function watchStores(options: StoresOptions) {
  const { log, journal, tracker, raise, primitives, now } = options;

  async function take(list: readonly SignedSnapshot[], isBacklog: boolean): Promise<void> {
    const isJournaled = ({ snapshot }: SignedSnapshot): boolean =>
      journal.line(snapshot.version) !== undefined;
    try {
      // A backlog is only compared with the journal, because it would evict the recent snapshots.
      const { added, contradictions } = await journal.add(isBacklog ? list.filter(isJournaled) : list);
      added.forEach(expect);
      for (const found of contradictions) raise(conflictAlert(log, found));
    } catch (error) {
      // A failed disk must not hide a fork.
      for (const signed of list) tracker.offer(signed);
      throw error;
    }
    // The journal also rejects versions that it has evicted.
    for (const signed of list) if (!isJournaled(signed)) tracker.offer(signed);
    await tracker.flush();
  }

  const watches = options.stores.map(({ url, inventory }) => {
    const store = createSnapshotSource({ ...options, urls: [url] });
    return watchStore({
      ...options,
      url,
      store,
      inventory,
      onSigned: take,
      standingOf: (signed) => tracker.standingOf(signed),
      logSize: () => tracker.knownSize(),
      async afterPoll() {
        for (const one of await conflictsOf(store, log, primitives, now)) raise(conflictAlert(log, one));
      },
      hasRoom: () => tracker.hasRoom(),
      timing: {
        everyMs: options.everyMs,
        graceMs: STORE_LAG_FACTOR * options.maxLagMs,
        outageMs: options.maxOutageMs,
      },
    });
  });

  /** Records a published snapshot that every store should receive. */
  function expect(signed: SignedSnapshot): void {
    for (const one of watches) one.expect(signed);
  }

  return {
    expect,
    stats: () => watches.map((one) => one.stats()),
    close: () => Promise.all(watches.map((one) => one.close())),
  };
}
