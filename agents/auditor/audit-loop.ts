// Compares every snapshot from gossip, the log or a store with the verified history, and extends
// that history when a snapshot is ahead of it. All work runs sequentially in one loop.
//
// Alert kinds:
// - `outage`: no response for some time, or the auditor is far behind.
// - `inconsistent`: a response failed verification. Responses are unsigned, so this is not proof.
// - `tampering`: two signed snapshots conflict. The alert contains evidence.
// - `stale`: the log serves an old snapshot.
// - `lag`: the auditor is behind.
import { repeat, sleep } from '../../src/base/sleep.ts';
import { backoffMs } from '../../src/base/retry.ts';
import { contradict } from '../../src/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/protocol/proofs/verify.ts';
import { encodeU64, equalBytes, readU64 } from '../../src/crypto/encoding.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Store } from '../../src/storage/store.ts';
import { BACKLOG_MS, ROLLBACK_MS, trackDrops, type Failure } from '../runtime/alerts/conditions.ts';
import { isConclusive, type ConsistencyCheck } from '../runtime/snapshots/check-consistency.ts';
import { conflictAlert, forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { isSignedBy } from '../runtime/snapshots/signatures.ts';
import { idOf, openUnsettled } from '../runtime/snapshots/unsettled.ts';
import { classifyFailure, type LogClient } from '../runtime/log/log-client.ts';
import { POLL_OVERDUE_MS, type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Coverage } from './coverage.ts';

/** Where a snapshot came from. */
export type SnapshotOrigin = 'gossip' | 'log' | 'store';

export interface AuditTiming {
  /** Interval for polling the latest and the published snapshots. */
  readonly pollMs: number;
  /** Time without a usable response before an outage is reported. */
  readonly outageMs: number;
  /** How long the log must serve outdated snapshots before a rollback is reported. */
  readonly rollbackMs: number;
  /** Time since the last heartbeat after which the log is considered stalled. */
  readonly staleMs: number;
  /** Lag that raises an alert. Applies only after the initial catch-up. */
  readonly lagMs: number;
  /** Initial and maximum delay of the exponential backoff. */
  readonly backoffFirstMs: number;
  readonly backoffLastMs: number;
}

const auditTiming: AuditTiming = {
  pollMs: 2_000,
  outageMs: 15_000,
  rollbackMs: ROLLBACK_MS,
  staleMs: 60_000,
  lagMs: 60_000,
  backoffFirstMs: 100,
  backoffLastMs: 5_000,
};

export interface AuditOptions extends WatchContext {
  readonly client: LogClient;
  readonly prove: ConsistencyCheck;
  readonly coverage: Coverage;
  readonly state: Store;
  readonly readiness: Readiness;
  /** Called when a snapshot was compared. */
  readonly onCompared: (origin: SnapshotOrigin) => void;
  /** Called when a local failure has stopped the audit. */
  readonly onFatal: (error: unknown) => void;
  readonly timing?: Partial<AuditTiming>;
}

export interface Audit {
  /** Submits a snapshot whose signature was verified. */
  readonly offer: (signed: SignedSnapshot, origin: SnapshotOrigin) => void;
  /** True if a page of snapshots can be offered without displacing others. */
  readonly hasRoom: () => boolean;
  /** Records a heartbeat from the log. */
  readonly recordHeartbeat: () => void;
  /** Polls the log immediately. */
  readonly recheck: () => void;
  readonly stats: () => AuditStats;
  /** The largest signed size, including snapshots that the loop has not handled yet. */
  readonly knownSize: () => number;
  /**
   * Runs a request. On a missing or invalid response, sets an alert condition and returns
   * undefined.
   */
  readonly attempt: <Result>(what: string, query: () => Promise<Result>) => Promise<Result | undefined>;
  readonly close: () => Promise<void>;
}

export interface AuditStats {
  /** The highest signed version seen. */
  readonly newest: number;
  readonly behindEvents: number;
  readonly behindMs: number;
  readonly compared: number;
  readonly waiting: number;
  readonly dropped: number;
}

interface Pending {
  readonly signed: SignedSnapshot;
  readonly origin: SnapshotOrigin;
  readonly seenAt: number;
  retryAt: number;
}

const PENDING_MAX = 1_024;
/** A smaller delay does not count as being behind. */
const AT_ONCE_MS = 1_000;
const PAGE = 256;
const PAGES_AT_ONCE = 4;
const LISTED = Uint8Array.of(0x78, 0x6c); // x l

export function startAudit(options: AuditOptions): Audit {
  const { log, client, coverage, state, primitives, raise, conditions, now } = options;
  const timing = { ...auditTiming, ...options.timing };
  const logCheck = options.readiness.declare('log', POLL_OVERDUE_MS);
  const replayCheck = options.readiness.declare('replay', BACKLOG_MS);
  const stop = new AbortController();
  const pending = new Map<number, Pending>();
  const inbox: Pending[] = [];
  /** Snapshots whose comparison lacks a proof. The log could be withholding it to hide a fork. */
  const unproven = new Map<string, Pending>();
  let wake = new AbortController();
  let listed = (readU64(state.get(LISTED) ?? encodeU64(0)) ?? 0) - 1;
  let newest = coverage.head?.snapshot.version ?? -1;
  let newestOffered = -1;
  let compared = 0;
  const drops = trackDrops(conditions, now);
  const unsettled = openUnsettled(options, { durable: false, onFull: () => drops.add(1) });
  /** The oldest snapshot that was evicted before the replay reached it. */
  let evicted: Pending | undefined;
  let turnedAt = now();
  let polledAt = -Infinity;
  let attempts = 0;
  /** Earliest time of the next attempt, even if new snapshots arrive. */
  let pausedUntil = 0;
  let hasCaughtUp = false;
  let isStopped = false;
  let heartbeatAt: number | undefined;

  // --- failure reporting

  async function attempt<Result>(what: string, query: () => Promise<Result>): Promise<Result | undefined> {
    const set = (kind: 'outage' | 'inconsistent', wrong?: Failure, afterMs?: number): void =>
      conditions.set(kind, `log: ${what}`, wrong, afterMs);
    try {
      const response = await query();
      set('outage');
      set('inconsistent');
      return response;
    } catch (error) {
      if (stop.signal.aborted) return undefined;
      const failure = classifyFailure(error);
      if (!(error instanceof QedError)) throw error;
      const { code } = error;
      if (failure === 'silent') {
        const message = `cannot fetch ${what} from ${log.name}: ${error.message}`;
        set('outage', { code, message }, timing.outageMs);
        return undefined;
      }
      // Fail over to another node.
      client.failover();
      set('outage');
      const message = `cannot verify ${what} from ${log.name}: ${error.message}`;
      set('inconsistent', { code, message });
      return undefined;
    }
  }

  /**
   * Detects a rolled-back or stalled log. An outdated snapshot suggests lost or withheld entries,
   * but is authentic and so is not evidence.
   */
  function watchAge(version: number): void {
    if (version > newest && heartbeatAt !== undefined) heartbeatAt = now();
    const older = `${log.name} reports version ${version} as its latest, but has signed version ${newest}`;
    const still = `no heartbeat or new snapshot from ${log.name}; expected one every 10 s`;
    const isSilent = heartbeatAt !== undefined && now() - heartbeatAt >= timing.staleMs;
    if (version < newest) {
      client.failover();
      conditions.set('stale', 'head', { code: 'head-rollback', message: older }, timing.rollbackMs);
    } else conditions.set('stale', 'head', isSilent ? { code: 'head-stale', message: still } : undefined);
  }

  // --- snapshots

  async function handleSnapshot(one: Pending): Promise<void> {
    const { version } = one.signed.snapshot;
    newest = Math.max(newest, version);
    if (version < coverage.size) return compareNow(one);
    const known = pending.get(version);
    if (known === undefined) {
      pending.set(version, one);
      await unsettled.add(one.signed);
      return evictPending();
    }
    if (!contradict(known.signed, one.signed)) return;
    raise(conflictAlert(log, { known: known.signed, other: one.signed }));
    await unsettled.remove(one.signed);
  }

  /** Evicts the oldest pending snapshot. A proof ties it to the newest, which will be compared. */
  async function evictPending(): Promise<void> {
    if (pending.size <= PENDING_MAX) return;
    const last = Math.max(...pending.keys());
    const [version, one] = [...pending].find(([key]) => key !== last)!;
    const { signed } = one;
    pending.delete(version);
    if (evicted === undefined || !isAhead(evicted)) evicted = one;
    try {
      const evidence = await options.prove(signed, pending.get(last)!.signed);
      if (evidence !== undefined) raise(forkAlert(log, evidence, [version, last]));
      if (evidence !== undefined && !isConclusive(evidence)) return;
    } catch (error) {
      classifyFailure(error);
      drops.add(1);
    }
    await unsettled.remove(signed);
  }

  function isAhead({ signed }: Pending): boolean {
    return signed.snapshot.version >= coverage.size;
  }

  async function compareNow(one: Pending): Promise<void> {
    if ((await attempt('proofs', () => compare(one))) !== undefined) return;
    if (unproven.size < PENDING_MAX || unproven.has(idOf(one.signed))) {
      unproven.set(idOf(one.signed), one);
      return unsettled.add(one.signed);
    }
    drops.add(1);
    await unsettled.remove(one.signed);
  }

  async function compare({ signed, origin }: Pending): Promise<boolean> {
    const isSettled = await coverage.compare(signed);
    // An inconclusive alert ends with this run, so the next one checks again.
    if (!isSettled) await unsettled.add(signed);
    else await unsettled.remove(signed);
    compared += 1;
    options.onCompared(origin);
    return isSettled;
  }

  /** Has its own alert subject, which other comparisons cannot resolve. */
  async function retryUnproven(): Promise<void> {
    await attempt('pending proofs', async () => {
      for (const [key, one] of unproven) {
        if (stop.signal.aborted) return;
        await compare(one);
        unproven.delete(key);
      }
    });
  }

  async function comparePending(): Promise<void> {
    for (const [version, one] of [...pending]) {
      if (version >= coverage.size) continue;
      pending.delete(version);
      await compareNow(one);
    }
  }

  /** The newest snapshot that can be tried now. */
  function target(): Pending | undefined {
    let furthest: Pending | undefined;
    for (const one of pending.values()) {
      const isFurther = one.signed.snapshot.version > (furthest?.signed.snapshot.version ?? -1);
      if (isFurther && one.retryAt <= now()) furthest = one;
    }
    return furthest;
  }

  async function advance(one: Pending): Promise<void> {
    const step = await attempt('entries', () => coverage.advance(one.signed));
    isStopped = step === 'stopped';
    // A step that fails may have replayed part of its segment.
    if (!stop.signal.aborted) await comparePending();
    if (step === 'grown') {
      attempts = 0;
      conditions.set('inconsistent', 'entries');
      return;
    }
    const backoff = isStopped
      ? timing.pollMs
      : backoffMs(attempts, { initialMs: timing.backoffFirstMs, maxMs: timing.backoffLastMs });
    attempts += 1;
    pausedUntil = now() + backoff;
    // Other snapshots are tried first.
    one.retryAt = pausedUntil + backoff;
  }

  // --- polling

  async function poll(): Promise<void> {
    polledAt = now();
    if (unproven.size > 0) await retryUnproven();
    const reported = await attempt('head', async () => {
      const signed = await client.latest();
      if (signed !== undefined) checkSignedSnapshot(signed, { log }, primitives);
      return { version: signed?.snapshot.version ?? -1, signed };
    });
    if (reported === undefined) return;
    watchAge(reported.version);
    if (reported.signed !== undefined) await handleSnapshot(pendingOf(reported.signed, 'log'));
    if (reported.signed !== undefined && reported.version >= newest) {
      logCheck.pass();
      if (unproven.size === 0) replayCheck.progress(coverage.size, reported.version + 1);
    }
    await compareListed();
  }

  /** Compares the log's published snapshots with the replica. Later ones wait for the replay. */
  async function compareListed(): Promise<void> {
    for (let pages = 0; pages < PAGES_AT_ONCE && listed + 1 < coverage.size; pages++) {
      const page = await attempt('list', async () => {
        const found = await client.published(listed + 1, PAGE, timing.pollMs);
        try {
          for (const signed of found) checkSignedSnapshot(signed, { log }, primitives);
        } catch (error) {
          // An invalid snapshot must not hide a fork beside it.
          for (const signed of found.filter((one) => isSignedBy(one, log, primitives)))
            await handleSnapshot(pendingOf(signed, 'log'));
          throw error;
        }
        return found;
      });
      if (page === undefined) return;
      const before = listed;
      for (const signed of page) {
        if (stop.signal.aborted) break;
        const one = pendingOf(signed, 'log');
        if (!isAhead(one)) {
          await compareNow(one);
          listed = signed.snapshot.version;
        } else await handleSnapshot(one);
      }
      if (listed > before)
        await state.write([{ type: 'put', key: LISTED, value: encodeU64(listed + 1) }], { durable: false });
      if (page.length !== PAGE) return;
    }
  }

  function pendingOf(signed: SignedSnapshot, origin: SnapshotOrigin): Pending {
    return { signed, origin, seenAt: now(), retryAt: 0 };
  }

  // --- the loop

  function behindMs(): number {
    const [first] = pending.values();
    const evictedAt = evicted && isAhead(evicted) ? evicted.seenAt : now();
    return now() - Math.min(first?.seenAt ?? now(), evictedAt);
  }

  /** Runs on its own timer, because slow responses can block the loop without any failing. */
  function watchBacklog(): void {
    const [oldest] = unproven.values();
    const ageMs = Math.max(behindMs(), now() - Math.min(turnedAt, oldest?.seenAt ?? turnedAt));
    const message = `signed snapshots of ${log.name} have been unverified for ${Math.round(ageMs / 1000)} s`;
    if (ageMs >= BACKLOG_MS && !isStopped) conditions.set('outage', 'backlog', { message });
    else if (ageMs < timing.lagMs) conditions.set('outage', 'backlog');
  }

  function watchLag(): void {
    if (behindMs() < AT_ONCE_MS) {
      hasCaughtUp = true;
      conditions.set('lag', 'verification');
    } else if (hasCaughtUp && !isStopped && behindMs() >= timing.lagMs) {
      const seconds = Math.round(behindMs() / 1000);
      const message = `the auditor is ${newest + 1 - coverage.size} events behind ${log.name} (lagging for ${seconds} s)`;
      conditions.set('lag', 'verification', { message });
    }
  }

  function idleMs(): number {
    let at = polledAt + timing.pollMs;
    for (const { retryAt } of pending.values()) at = Math.min(at, Math.max(retryAt, pausedUntil));
    return at - now();
  }

  async function turn(): Promise<void> {
    wake = new AbortController();
    turnedAt = now();
    for (const one of inbox.splice(0)) await handleSnapshot(one);
    if (now() - polledAt >= timing.pollMs) await poll();
    const next = now() < pausedUntil ? undefined : target();
    if (next !== undefined) await advance(next);
    watchLag();
    drops.watch();
    const idle = idleMs();
    if (inbox.length === 0 && idle > 0) await sleep(idle, wake.signal);
  }

  async function resume(): Promise<void> {
    for (const signed of await unsettled.load()) {
      const one = pendingOf(signed, 'gossip');
      if (!isAhead(one)) unproven.set(idOf(signed), one);
      else await handleSnapshot(one);
    }
  }

  async function run(): Promise<void> {
    try {
      await resume();
      if (coverage.head !== undefined && coverage.head.snapshot.version >= coverage.size)
        await handleSnapshot(pendingOf(coverage.head, 'log'));
      while (!stop.signal.aborted) await turn();
    } catch (error) {
      if (!stop.signal.aborted) options.onFatal(error);
    }
  }

  const running = run();
  const stopWatchdog = repeat(timing.pollMs, () => Promise.resolve().then(watchBacklog));

  return {
    offer(signed, origin) {
      if (stop.signal.aborted) return;
      newestOffered = Math.max(newestOffered, signed.snapshot.version);
      if (inbox.length >= PENDING_MAX) drops.add(1);
      else {
        inbox.push(pendingOf(signed, origin));
        // Saved at once, because the log can keep the loop busy.
        const replayed = coverage.rootAt(signed.snapshot.version + 1);
        if (!replayed || !equalBytes(replayed, signed.snapshot.historyDigest))
          unsettled.add(signed).catch(options.onFatal);
      }
      wake.abort();
    },
    hasRoom: () => inbox.length + pending.size <= PENDING_MAX / 2,
    recordHeartbeat: () => void (heartbeatAt = now()),
    recheck() {
      polledAt = -Infinity;
      wake.abort();
    },
    attempt,
    knownSize: () => Math.max(newest, newestOffered) + 1,
    stats: () => ({
      newest,
      behindEvents: Math.max(0, newest + 1 - coverage.size),
      behindMs: behindMs(),
      compared,
      waiting: pending.size + inbox.length + unproven.size,
      dropped: drops.total(),
    }),
    async close() {
      stop.abort();
      wake.abort();
      await Promise.all([running, stopWatchdog()]);
      await coverage.close();
    },
  };
}
