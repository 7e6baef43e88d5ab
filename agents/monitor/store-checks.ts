// Adds snapshots from stores to the journal, which compares them with those from gossip and the
// log. A signed conflicting snapshot, whether the store served or rejected it, is evidence of a
// fork.
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { conflictAlert } from '../runtime/snapshots/fork-alert.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { createSnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { conflictsOf } from '../store/conflicts.ts';
import { watchStore, type StoreWatch } from '../store/cross-check.ts';

export interface StoresOptions extends WatchContext {
  readonly urls: readonly string[];
  readonly apiKey: string | undefined;
  readonly transport: Transport;
  readonly journal: Journal;
  readonly readiness: Readiness;
  /** Called with snapshots already evicted from the journal. */
  readonly onOlder: (signed: SignedSnapshot) => Promise<void>;
  /** Called when too many older snapshots await a proof. */
  readonly onDropped: () => void;
  /** Called on a local disk failure. */
  readonly onFailure: (error: unknown) => void;
  readonly everyMs: number;
  readonly maxLagMs: number;
  readonly maxOutageMs: number;
  readonly jitter: () => number;
}

export interface Stores {
  /** Records a published snapshot that every store should receive. */
  readonly expect: (signed: SignedSnapshot) => void;
  /** Verifies an old snapshot from gossip, which the journal may no longer accept. */
  readonly offerOlder: (signed: SignedSnapshot) => void;
  readonly stats: () => readonly ReturnType<StoreWatch['stats']>[];
  readonly close: () => Promise<void>;
}

/**
 * Lag allowance of stores relative to nodes. A publisher backfills missed snapshots only every ten
 * seconds, after newer ones.
 */
const STORE_LAG_FACTOR = 3;
/** Limit on old snapshots awaiting a proof: stores serve them faster than the log proves them. */
const OLDER_MAX = 4_096;

export function watchStores(options: StoresOptions): Stores {
  const { log, journal, raise, primitives, now } = options;
  /** The number of snapshots that wait for a proof. */
  let older = 0;
  const sources = options.urls.map((url) => createSnapshotSource({ ...options, urls: [url] }));

  async function take(signed: SignedSnapshot): Promise<void> {
    const { added, contradictions } = await journal.add([signed]);
    added.forEach(expect);
    for (const found of contradictions) raise(conflictAlert(log, found));
    if (added.length === 0 && contradictions.length === 0) await takeOlder(signed);
  }

  async function takeOlder(signed: SignedSnapshot): Promise<void> {
    const { version } = signed.snapshot;
    if ((await journal.versionBefore(version + 1)) === version) return;
    if (older >= OLDER_MAX) {
      options.onDropped();
      return;
    }
    older += 1;
    await options.onOlder(signed).finally(() => (older -= 1));
  }

  const watches = options.urls.map((url, at) => {
    let last: number | undefined;
    return watchStore({
      ...options,
      url,
      store: sources[at]!,
      onSigned(signed) {
        const { version } = signed.snapshot;
        if (version === last) {
          const message = `${url} lists version ${version} twice`;
          const subject = `store ${url} duplicate`;
          raise({ kind: 'inconsistent', subject, code: 'snapshot-conflict', message });
        }
        last = version;
        take(signed).catch(options.onFailure);
      },
      async afterPoll() {
        for (const one of await conflictsOf(sources[at]!, log, primitives, now))
          raise(conflictAlert(log, one));
      },
      hasRoom: () => older < OLDER_MAX / 4,
      timing: {
        everyMs: options.everyMs,
        graceMs: STORE_LAG_FACTOR * options.maxLagMs,
        outageMs: options.maxOutageMs,
      },
    });
  });

  function expect(signed: SignedSnapshot): void {
    for (const one of watches) one.expect(signed);
  }

  return {
    expect,
    offerOlder: (signed) => void takeOlder(signed).catch(options.onFailure),
    stats: () => watches.map((one) => one.stats()),
    async close() {
      await Promise.all(watches.map((one) => one.close()));
    },
  };
}
