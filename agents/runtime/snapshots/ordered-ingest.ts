// Adds published snapshots to the journal in version order. Gossip announces new snapshots, and
// gaps are filled from the log. If the log is unreachable, gossiped snapshots are added anyway and
// gaps are backfilled later.
//
// The journal has no gaps up to `complete`. The next snapshot is ingested without a backfill.
import { hasCode, QedError } from '../../../src/core/base/errors.ts';
import { sleep } from '../../../src/core/base/sleep.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { type Primitives } from '../../../src/core/protocol/proofs/verify.ts';
import { openSnapshot } from '../../../src/core/verify/snapshot-head.ts';
import { type TrustRoot } from '../../../src/core/verify/trust.ts';
import { contradict } from '../../../src/core/protocol/snapshot-conflicts.ts';
import { parseLine } from '../../../src/server/gossip/snapshots.ts';
import { type Contradiction } from './snapshot-index.ts';
import { isSignedBy, withoutPadding } from './signatures.ts';
import { type Journal } from './journal.ts';
import { type SnapshotSource } from '../log/snapshot-source.ts';

export interface IngesterOptions {
  readonly journal: Journal;
  readonly source: Pick<SnapshotSource, 'published' | 'urls'>;
  readonly trust: TrustRoot;
  readonly primitives: Primitives;
  readonly onAdded?: ((added: readonly SignedSnapshot[], from: 'gossip' | 'log') => void) | undefined;
  /** Called when the log has signed two histories. */
  readonly onContradiction: (found: Contradiction) => void;
  /** Called when the log is unreachable or returns an invalid snapshot. */
  readonly onFailure: (error: unknown) => void;
  /** Called after each backfill, with its error if the list failed verification. */
  readonly onListed?: ((invalid: QedError | undefined) => void) | undefined;
  /** Called when a snapshot from gossip cannot be saved, or too many are waiting. */
  readonly onDropped?: (() => void) | undefined;
  /** Polling interval when gossip is idle. */
  readonly recheckMs?: number;
}

export interface Ingester {
  /** Submits a verified snapshot from gossip. */
  readonly offer: (signedSnapshot: SignedSnapshot) => void;
  /** Polls the log immediately, for example after discovering a node. */
  readonly recheck: () => void;
  readonly stats: () => { dropped: number; waiting: number };
  readonly close: () => Promise<void>;
}

const PAGE = 256;
const WAITING_MAX = 1_024;
/** How long snapshots from gossip wait for the log's response. */
const FETCH_TIMEOUT_MS = 1_000;
/** Window for batching gossiped snapshots into one request, to reduce load on the log. */
const GATHER_MS = 250;
const RECHECK_MS = 10_000;

export function startIngester(options: IngesterOptions): Ingester {
  const { journal, source, trust, primitives, onAdded = () => undefined } = options;
  const { recheckMs = RECHECK_MS } = options;
  const stop = new AbortController();
  const waiting = new Map<number, SignedSnapshot>();
  let wake = new AbortController();
  let dropped = 0;
  let checkedAt = -Infinity;
  let lastFetchFailed = false;

  async function ingest(
    list: readonly SignedSnapshot[],
    from: 'gossip' | 'log',
    complete: number | undefined,
  ): Promise<void> {
    const bounded = list.map((one) => withoutPadding(one, trust.log));
    const { added, contradictions } = await journal.add(bounded, complete);
    if (added.length > 0) onAdded(added, from);
    contradictions.forEach(options.onContradiction);
  }

  /** Fetches all published snapshots after `complete`. */
  async function fillFromLog(): Promise<void> {
    for (;;) {
      const page = await source.published(journal.complete + 1, PAGE, FETCH_TIMEOUT_MS);
      try {
        for (const one of page) openSnapshot(trust, one, 'live', primitives);
      } catch (error) {
        // An invalid snapshot must not hide a fork beside it.
        const valid = page.filter((one) => isSignedBy(one, trust.log, primitives));
        await ingest(valid, 'log', undefined);
        throw error;
      }
      const last = page.at(-1);
      if (last !== undefined) await ingest(page, 'log', last.snapshot.version);
      if (page.length < PAGE || stop.signal.aborted) return;
    }
  }

  /** Returns false if the fetch failed. */
  async function tryFill(): Promise<boolean> {
    if (source.urls.length === 0) return false;
    try {
      await fillFromLog();
      options.onListed?.(undefined);
      lastFetchFailed = false;
      return true;
    } catch (error) {
      if (!lastFetchFailed) options.onFailure(error);
      if (error instanceof QedError && error.kind === 'verification') options.onListed?.(error);
      lastFetchFailed = true;
      return false;
    }
  }

  function drop(): void {
    dropped += 1;
    options.onDropped?.();
  }

  async function step(): Promise<void> {
    const offered = [...waiting.values()].sort((a, b) => a.snapshot.version - b.snapshot.version);
    waiting.clear();
    let shouldFetch = offered.length > 0;
    for (const one of offered) {
      const { version } = one.snapshot;
      const isNext = version === journal.complete + 1;
      if (!isNext && version > journal.complete && shouldFetch) {
        await tryFill();
        shouldFetch = false;
      }
      try {
        await ingest([one], 'gossip', version === journal.complete + 1 ? version : undefined);
      } catch (error) {
        // The agent must keep running to report the failed disk and any tampering.
        if (!hasCode(error, 'store-full', 'store-failed', 'store-closed')) throw error;
        drop();
      }
    }
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) {
      wake = new AbortController();
      if (waiting.size > 0) {
        if (!waiting.has(journal.complete + 1)) await sleep(GATHER_MS, stop.signal);
        await step();
      } else if (performance.now() - checkedAt >= recheckMs) {
        checkedAt = performance.now();
        await tryFill();
      }
      if (waiting.size === 0) await sleep(recheckMs, wake.signal);
    }
  }

  const running = run();

  return {
    offer: (signedSnapshot: SignedSnapshot) => {
      const { version } = signedSnapshot.snapshot;
      // Compared at once, because the log can prolong a backfill until the agent restarts.
      const line = journal.line(version);
      if (line !== undefined) {
        const known = parseLine(line);
        if (contradict(known, signedSnapshot)) {
          options.onContradiction({ known, other: signedSnapshot });
          return;
        }
        if (version <= journal.complete) return;
      }
      if (waiting.size >= WAITING_MAX && !waiting.has(version)) {
        // The backfill recovers a dropped snapshot only if the log lists it, which a fork is not.
        drop();
      } else waiting.set(version, signedSnapshot);
      wake.abort();
    },
    recheck: () => {
      checkedAt = -Infinity;
      wake.abort();
    },
    stats: () => ({ dropped, waiting: waiting.size }),
    close: async () => {
      stop.abort();
      wake.abort();
      await running;
    },
  };
}
