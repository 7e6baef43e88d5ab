// Checks every signed snapshot for consistency and reports conflicts. Snapshots without a proof are
// stored and retried, because the log may be withholding it.
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { contradict } from '../../src/protocol/snapshot-conflicts.ts';
import { type Store } from '../../src/storage/store.ts';
import { trackDrops } from '../runtime/alerts/conditions.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { classifyFailure } from '../runtime/log/log-client.ts';
import { isConclusive } from '../runtime/snapshots/check-consistency.ts';
import { idOf, openUnsettled, UNSETTLED_MAX } from '../runtime/snapshots/unsettled.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { type VerifiedHistory } from './verified-history.ts';
import { type SizeWatermarks } from './size-watermarks.ts';

export interface ConsistencyCheckerOptions extends WatchContext {
  readonly history: VerifiedHistory;
  readonly state: Store;
  readonly watermarks: SizeWatermarks;
  readonly maxOutageMs: number;
}

export interface ConsistencyChecker {
  /** Verifies a snapshot. Rejects if no node is reachable, so that the caller retries. */
  readonly verify: (signed: SignedSnapshot) => Promise<void>;
  /** Saves and verifies a snapshot that may not be in the journal. Ignores remote failures. */
  readonly tryVerify: (signed: SignedSnapshot) => Promise<void>;
  /** Saves a snapshot, and verifies it if the journal is late: a log can stall a backfill. */
  readonly expect: (signed: SignedSnapshot) => Promise<void>;
  /** Queues the snapshots that an earlier run left unproven. */
  readonly resume: () => Promise<void>;
  readonly retry: () => Promise<void>;
  readonly unproven: () => number;
  /** The largest signed size, even if it is not proven yet. */
  readonly knownSize: () => number;
  /** Reports snapshots that were discarded without verification. */
  readonly drop: (count: number) => void;
  readonly dropped: () => number;
}

const UNPROVEN_MAX = 1_024;
const EXPECTED_MS = 5_000;

export function openConsistencyChecker(options: ConsistencyCheckerOptions): ConsistencyChecker {
  const { log, history, raise, conditions, watermarks, now } = options;
  const unproven = new Map<string, SignedSnapshot>();
  const expected = new Map<string, { readonly signed: SignedSnapshot; readonly at: number }>();
  let knownSize = (history.head?.snapshot.version ?? -1) + 1;
  const drops = trackDrops(conditions, now);
  const unsettled = openUnsettled(options, { durable: true, onFull: () => drops.add(1) });

  function recordSize({ snapshot }: SignedSnapshot): void {
    knownSize = Math.max(knownSize, snapshot.version + 1);
  }

  async function keep(signed: SignedSnapshot): Promise<void> {
    if (unproven.has(idOf(signed))) return;
    if (unproven.size >= UNPROVEN_MAX) {
      drops.add(1);
      await unsettled.remove(signed);
      return;
    }
    unproven.set(idOf(signed), signed);
    await unsettled.add(signed);
  }

  async function verify(signed: SignedSnapshot): Promise<void> {
    const { version } = signed.snapshot;
    recordSize(signed);
    const result = await history.verify(signed);
    expected.delete(idOf(signed));
    if (result.kind === 'contradicts') {
      raise(forkAlert(log, result.evidence, [result.known.snapshot.version, version]));
      unproven.delete(idOf(signed));
      // Without conclusive evidence, the alert ends with this run, so the next one checks again.
      return isConclusive(result.evidence) ? unsettled.remove(signed) : unsettled.add(signed);
    }
    // The size is signed, so it needs no proof.
    watermarks.record(version + 1);
    if (result.kind === 'unproven') {
      // Tracked even though the caller retries, so that a proof that never arrives raises an alert.
      await keep(signed);
      if (result.error.kind === 'unavailable') throw result.error;
      return;
    }
    unproven.delete(idOf(signed));
    await unsettled.remove(signed);
    for (const url of result.faultyNodes) raise(invalidProofAlert(url));
  }

  function isVerified(signed: SignedSnapshot): boolean {
    const known = history.known(signed.snapshot.version);
    return known !== undefined && !contradict(known, signed);
  }

  async function tryVerify(signed: SignedSnapshot): Promise<void> {
    // Saved first, because the log can delay the proof until the monitor restarts.
    if (!isVerified(signed)) await unsettled.add(signed);
    // Missing responses are reported elsewhere.
    await verify(signed).catch(classifyFailure);
  }

  return {
    verify,
    tryVerify,
    async expect(signed) {
      if (isVerified(signed)) return;
      recordSize(signed);
      // A repeat must not postpone the check.
      if (expected.size < UNSETTLED_MAX && !expected.has(idOf(signed)))
        expected.set(idOf(signed), { signed, at: now() });
      await unsettled.add(signed);
    },
    async resume() {
      for (const signed of await unsettled.load()) {
        unproven.set(idOf(signed), signed);
        recordSize(signed);
      }
    },
    async retry() {
      drops.watch();
      for (const { signed, at } of [...expected.values()])
        if (now() - at >= EXPECTED_MS && expected.has(idOf(signed))) await tryVerify(signed);
      for (const signed of [...unproven.values()]) await tryVerify(signed);
      const [first] = unproven.values();
      const message = `${log.name} signed version ${first?.snapshot.version ?? -1}, but no node proves its consistency with version ${history.head?.snapshot.version ?? -1}`;
      conditions.set('outage', 'proofs', first && { message, code: 'version-unknown' }, options.maxOutageMs);
    },
    unproven: () => unproven.size,
    knownSize: () => knownSize,
    drop: drops.add,
    dropped: drops.total,
  };
}

function invalidProofAlert(url: string): AlertInput {
  return {
    kind: 'inconsistent',
    subject: `proofs of ${url}`,
    code: 'consistency-mismatch',
    message: `${url} returned an invalid proof, while another node returned a valid one`,
  };
}
