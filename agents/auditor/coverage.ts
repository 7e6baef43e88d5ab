// Full coverage: replays every event. The replica grows only by batches that pass all checks, so
// its size bounds what the agent cosigns. Other snapshots are compared locally.
import { inconsistent, splitView, type Evidence } from '../../src/verify/evidence/evidence.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/protocol/proofs/verify.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { QedError, assert } from '../../src/base/errors.ts';
import { isHeldIn } from '../../src/archive/holds.ts';
import { type Store } from '../../src/storage/store.ts';
import { forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { saveVerifiedHead, readVerifiedHead } from '../runtime/snapshots/verified-head.ts';
import { type SignedCheckpoint } from '../witness/witness.ts';
import { openExpiredPayloads } from './expired-payloads.ts';
import { fetchEntries } from './fetch-entries.ts';
import { keepRejection, readRejection } from './rejection.ts';
import { type RateLimiter } from './rate-limiter.ts';
import { isConclusive, type ConsistencyCheck } from '../runtime/snapshots/check-consistency.ts';
import { AUDIT_ENTRIES, type AuditReplica } from '../../src/replay/audit-replica.ts';
import { headOf, type LogSource, type ArchivedEntries } from '../../src/replay/log-source.ts';
import { replay } from '../../src/replay/replay.ts';
import { implicatesLog, type Rule, type Violation } from '../../src/replay/public-rules.ts';
import { createPrivateData, isAccessDenied, READ_KEY_HINT, type PrivateDataOptions } from './private-data.ts';

export interface CoverageOptions extends Omit<WatchContext, 'now'>, PrivateDataOptions {
  readonly client: LogClient;
  readonly limiter: RateLimiter;
  readonly prove: ConsistencyCheck;
  readonly replica: AuditReplica;
  /** Stores the newest verified snapshot. */
  readonly state: Store;
  readonly statePath?: string | undefined;
  /** Returns a random integer from 0 (inclusive) to `below` (exclusive). */
  readonly below: (below: number) => number;
  readonly signal: AbortSignal;
  /** Preferred source of entries, to reduce load on the log. */
  readonly archived?: ArchivedEntries | undefined;
  /**
   * True if evidence can be written to disk. Otherwise a compact form is used, because evidence for
   * a large batch takes megabytes.
   */
  readonly keepsFiles: boolean;
  /** The number of entries to replay in one step. */
  readonly segmentEntries?: number | undefined;
}

/** Upper bound on a segment for logs that rarely sign snapshots. */
const SEGMENT_MAX = 2 ** 18;
/** Evidence about a batch with at most this many events is sent with the alert. */
const SENT_EVENTS_MAX = 32;
const SUBJECTS: Partial<Record<Rule, string>> = {
  time: 'hyper tree',
  'hyper-digest': 'hyper tree',
  link: 'label index',
  'index-digest': 'label index',
};

/**
 * `refused`: the entries do not match the target. `stopped`: nothing after `size` can be verified.
 */
type Step = 'grown' | 'refused' | 'stopped';

/** A logged event and its first version. */
export interface Picked {
  readonly eventDigest: Uint8Array;
  readonly version: number;
}

export type Coverage = ReturnType<typeof openCoverage>;

export function openCoverage(options: CoverageOptions) {
  const { log, client, limiter, prove, replica, state, primitives, raise, conditions } = options;
  const trust = { log };
  const privateData = createPrivateData(options);
  const expired = openExpiredPayloads(state, replica);
  /** The latest snapshot whose root matched the entries. Persisted before they are applied. */
  let reached = readVerifiedHead(state, log, primitives);
  /** The newest snapshot that was replayed completely. */
  let head: SignedSnapshot | undefined;
  /** The replay in progress. Each call of `advance` takes one segment from it. */
  let run: { readonly size: number; readonly events: ReturnType<typeof replay> } | undefined;
  let stopped: { readonly version: number; readonly why: string } | undefined;
  const rejected = readRejection(options.statePath);
  let keeping: Promise<void> | undefined;

  checkOwnCopy();
  /** Retried first after a restart, so that an invalid segment yields the same evidence. */
  let unfinished = head === undefined ? reached : undefined;

  /** Detects local corruption by checking the replica against the stored head. */
  function checkOwnCopy(): void {
    if (reached === undefined || reached.snapshot.version >= replica.size) return;
    const { version, historyDigest } = reached.snapshot;
    if (equalBytes(replica.rootAt(version + 1), historyDigest)) {
      head = reached;
      return;
    }
    throw new QedError(
      'store-corrupt',
      `the replica does not match the verified head at version ${version}`,
      {
        hint: 'Remove the "replica" directory in --state to replay the log up to that head.',
      },
    );
  }

  function reportHeld(): void {
    const message = `${log.name} has withheld a payload as expired, but a hold covers it. Nothing is cosigned. Once the payload is served, remove the "replica" directory in --state`;
    const failure = { code: 'payload-withheld', message } as const;
    conditions.set('outage', 'log: payloads', expired.isAnyHeld() ? failure : undefined);
  }

  /** Raises an alert unless a replayed snapshot matches. False if the result is inconclusive. */
  async function compare(signed: SignedSnapshot): Promise<boolean> {
    reportHeld();
    const { version, historyDigest } = signed.snapshot;
    const root = replica.rootAt(version + 1);
    // The audit proof has already tied the entry with the hyper digest to that root.
    if (equalBytes(root, historyDigest)) return true;
    const known = head ?? reached;
    const evidence =
      evidenceAgainst(version + 1, signed.checkpoint) ?? (known && (await prove(signed, known)));
    reportFork(version, evidence);
    return evidence !== undefined && isConclusive(evidence);
  }

  /** Evidence from the replica against a note that has a replayed size, but another root. */
  function evidenceAgainst(size: number, note: string): Evidence | undefined {
    const known = head ?? reached;
    if (known === undefined) return undefined;
    const knownSize = known.snapshot.version + 1;
    if (knownSize === size) return splitView(log, known.checkpoint, note);
    if (knownSize < size || knownSize > replica.size) return undefined;
    const hashes = replica.consistency(size, knownSize);
    return inconsistent(log, note, known.checkpoint, { startRoot: replica.rootAt(size), hashes });
  }

  function reportFork(version: number, evidence: Evidence | undefined): void {
    if (evidence !== undefined) raise(forkAlert(log, evidence, [version]));
    else {
      const message = `${log.name} signed a history at version ${version} that differs from the replica; no signed snapshot of the replica is stored`;
      raise({ kind: 'inconsistent', subject: 'history', code: 'consistency-mismatch', message });
    }
  }

  // --- replay

  function startReplay(target: SignedSnapshot): NonNullable<typeof run> {
    const { size } = headOf(target);
    const source: LogSource = {
      ...privateData.open(headOf(target)),
      size,
      async bounds(from, to) {
        const end = headOf(to === size ? target : await endOfSegment(from, to - 1, target));
        return { to: end.size, head: end };
      },
      entries: (from, to) => fetchEntries(client, limiter, from, to),
    };
    const events = replay(source, replica, {
      segmentEntries: options.segmentEntries ?? AUDIT_ENTRIES,
      archived: options.archived,
      // Otherwise a log could hide false derived labels by withholding their payloads.
      requiresPayloads: true,
      async isHeld(header) {
        if (isHeldIn(await privateData.policiesAt(headOf(target), replica), header, Date.now())) return true;
        expired.add(header, size);
        return false;
      },
      // The saved expiries belong to the full replica, which a public replay leaves in place.
      beforeApply: options.publicOnly ? undefined : () => expired.save(),
      evidence: { log, eventsMax: options.keepsFiles ? undefined : SENT_EVENTS_MAX },
      signal: options.signal,
      async onAuthenticated({ signed }) {
        if (!signed || (reached && reached.snapshot.version >= signed.snapshot.version)) return;
        await saveVerifiedHead(state, signed);
        reached = signed;
      },
    });
    return { size, events };
  }

  async function covering(version: number): Promise<SignedSnapshot> {
    const signed = await client.covering(version);
    checkSignedSnapshot(signed, trust, primitives);
    options.onSigned(signed);
    return signed;
  }

  /** Finds an intermediate signed snapshot to bound the segment size. */
  async function endOfSegment(
    from: number,
    version: number,
    target: SignedSnapshot,
  ): Promise<SignedSnapshot> {
    const end = await covering(version);
    const last = Math.min(end.snapshot.version, target.snapshot.version);
    if (last >= version && last < from + SEGMENT_MAX) return last < target.snapshot.version ? end : target;
    throw new QedError(
      'query-mismatch',
      `the log returned version ${end.snapshot.version} as the end of the batch containing version ${version}`,
    );
  }

  /** Replays one segment towards the target. Rejects if the log does not respond. */
  async function advance(target: SignedSnapshot): Promise<Step> {
    if (stopped !== undefined) return 'stopped';
    if (rejected !== undefined)
      return stop({
        rule: 'derived-labels',
        version: replica.size,
        error: new QedError('log-invalid', rejected),
      });
    try {
      return await replaySegment(unfinished ?? target);
    } catch (error) {
      if (options.signal.aborted) return 'stopped';
      if (options.publicOnly || !isAccessDenied(error)) throw error;
      throw new QedError(error.code, `${error.message}. Nothing is cosigned. ${READ_KEY_HINT}`, {
        cause: error,
      });
    }
  }

  async function replaySegment(target: SignedSnapshot): Promise<Step> {
    unfinished = undefined;
    const current = run ?? startReplay(target);
    run = undefined;
    try {
      const { value: event } = await current.events.next();
      assert(event?.head.signed !== undefined, 'the replay ended without a result');
      if (event.kind === 'violation')
        return event.rule === 'history-root' ? await rejectSegment(event.head.signed) : report(event);
      head = event.head.signed;
      reportHeld();
      if (event.size < current.size) run = current;
      return 'grown';
    } finally {
      if (!run) await current.events.return(undefined);
    }
  }

  // --- mismatches

  /** The served entries do not match this snapshot, so one of the two is invalid. */
  async function rejectSegment(end: SignedSnapshot): Promise<Step> {
    const reported = await covering(end.snapshot.version);
    const evidence = (await prove(end, reported)) ?? (reached && (await prove(reached, end)));
    const { version } = end.snapshot;
    if (evidence !== undefined) {
      raise(forkAlert(log, evidence, [version, reported.snapshot.version]));
    } else {
      const message = `entries served by ${log.name} from version ${replica.size} do not match its signed snapshot at version ${version}; entries are unsigned, so the cause may be a corrupt node`;
      conditions.set('inconsistent', 'entries', { code: 'history-mismatch', message });
    }
    client.failover();
    return 'refused';
  }

  /** Stops at an invalid batch. Throws if a retry or another node may resolve the violation. */
  function report(violation: Violation): Step {
    const { rule, error } = violation;
    if (!implicatesLog(violation)) {
      // The audit loop fails over only after an invalid response.
      if (rule === 'withheld') client.failover();
      throw error;
    }
    if (rule === 'derived-labels' && options.statePath !== undefined)
      keeping = keepRejection(options.statePath, error.message, options.signal);
    return stop(violation);
  }

  function stop({ rule, version, error, evidence }: Omit<Violation, 'kind'>): Step {
    stopped = { version, why: error.message };
    const message = `${log.name} signed an invalid batch: ${error.message}; later entries cannot be verified`;
    const alert = { subject: SUBJECTS[rule] ?? 'log rules', code: error.code, message };
    raise(evidence ? { ...alert, kind: 'tampering', evidence } : { ...alert, kind: 'inconsistent' });
    // Acknowledging the case must not make a stopped auditor healthy.
    if (evidence)
      conditions.set('outage', 'auditor', {
        message: `the replay of ${log.name} stopped at version ${version}`,
      });
    return 'stopped';
  }

  return {
    get size() {
      return replica.size;
    },
    /** The newest snapshot known to belong to the history. It may be beyond `size`. */
    get head() {
      return reached;
    },
    rootAt: (size: number) =>
      size <= replica.size && !expired.isAnyHeld() ? replica.rootAt(size) : undefined,
    compare,
    /** Raises an alert if a checkpoint differs from the replica. Sends no request. */
    observe({ size, root, note }: Pick<SignedCheckpoint, 'size' | 'root' | 'note'>): void {
      if (size === 0 || size > replica.size || equalBytes(replica.rootAt(size), root)) return;
      reportFork(size - 1, evidenceAgainst(size, note));
    },
    advance,
    pick(): Picked | undefined {
      if (replica.distinct === 0 || stopped !== undefined) return undefined;
      const { key, version } = replica.eventNear(Uint8Array.from({ length: 32 }, () => options.below(256)));
      return { eventDigest: key, version };
    },
    stats: () => ({
      coverage: options.publicOnly ? 'public' : options.skipsPayloads ? 'headers' : 'full',
      events: replica.size,
      distinct: replica.distinct,
      batches: replica.batches,
      stopped: stopped ?? null,
    }),
    async close() {
      await run?.events.return(undefined);
      await replica.close();
      await keeping;
    },
  };
}
