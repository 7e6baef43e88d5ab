// The auditor replays the log and compares the result with the log's responses, gossip and snapshot
// stores.
import { randomBytes } from 'node:crypto';
import { openPrivateReaders } from '../../src/server/archive/private-reader.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { counter, gauge } from '../../src/core/base/metrics.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type BalloonEvent } from '../../src/server/state/hyper-disk/open-hyper.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { type Agent } from '../runtime/agent.ts';
import { followLog } from '../runtime/log/follower.ts';
import { createLogClient } from '../runtime/log/log-client.ts';
import { discoverNodeLists } from '../runtime/log/node-lists.ts';
import { type TrustedLog } from '../runtime/log/resolve-trust.ts';
import { createSnapshotSource } from '../runtime/log/snapshot-source.ts';
import { openInventories, watchStore } from '../store/cross-check.ts';
import { type SignedCheckpoint } from '../witness/witness.ts';
import { Audit } from './audit-loop.ts';
import { createBackdatingCheck } from './backdating.ts';
import { createChecks } from './checks.ts';
import { createProbe } from './membership-probes.ts';
import { openReplayer, type AuditScope } from './pass.ts';
import { createListCheck } from './published-list.ts';
import { createRateLimiter } from './rate-limiter.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { describeCaveat } from '../../src/client/display/describe-caveat.ts';
import { verifiedEventsGauge } from '../runtime/metrics-server.ts';

export interface AuditorOptions extends AuditScope {
  /** Snapshot stores. */
  readonly pubUrls: readonly string[];
  readonly storeKey?: string | undefined;
  /** Interval between membership probes. */
  readonly probeIntervalMs: number;
  /** The directory of the agent's state, in which the replica is stored. */
  readonly statePath?: string | undefined;
  /** Monotonic time in milliseconds. */
  readonly now?: () => number;
  readonly pollMs?: number;
}

/** Maximum concurrent requests, and the latency above which a response is slow. */
const CONCURRENCY_MAX = 8;
const SLOW_MS = 500;
const POLL_MS = 2_000;
const TIMESTAMP_POLLS = 5;
/** Time since the last heartbeat after which the log is considered stalled. */
const STALE_MS = 60_000;
/** Approval timeout, and the intervals for polling the replica and the log meanwhile. */
const APPROVAL_TIMEOUT_MS = 3_000;
const APPROVAL_POLL_MS = 25;
const APPROVAL_RECHECK_MS = 500;

/** The parts that run once the log is known. */
type Running = Awaited<ReturnType<typeof start>>;

export function startAuditor(agent: Agent, options: AuditorOptions) {
  const { logger, trustResolver, conditions } = agent;
  const stop = new AbortController();
  const { defer, close } = new Cleanup();
  const failures: string[] = [];
  let running: Running | undefined;
  const metrics = registerMetrics(agent, () => running);
  const status = () => ({
    wrong: [...failures, ...conditions.open()],
    ...(running && statusOf(running, options)),
  });
  agent.addStatus(status);
  if (options.publicOnly)
    logger.warn(`running public checks only; not checked: ${describeCaveat('private-data')}`);
  else if (options.skipsPayloads)
    logger.warn(`not checked: ${describeCaveat({ code: 'payloads', skippedBy: 'audit' })}`);

  function onFatal(error: unknown): void {
    failures.push(reasonOf(error));
    logger.error({ err: error }, 'audit stopped');
    const code = error instanceof QedError ? error.code : 'bug';
    const message = `audit stopped, the log is no longer verified: ${reasonOf(error)}`;
    agent.alert({
      kind: code === 'consistency-mismatch' ? 'inconsistent' : 'outage',
      subject: 'auditor',
      code,
      message,
    });
  }

  const begun = trustResolver.known
    .then(async (known) => {
      if (stop.signal.aborted) return;
      running = await start(agent, options, known, { metrics, defer, onFatal });
      logger.info(`auditing ${known.verifier.name}, ${running.audit.size} events already verified`);
    })
    .catch(onFatal);
  return {
    /** The newest snapshot, once everything up to it is replayed. */
    head: () => running?.audit.head,
    /** The largest signed size, even if it is not replayed yet. */
    knownSize: () => (running ? Math.max(running.audit.size, running.tracker.knownSize()) : 0),
    /**
     * Approves a checkpoint for cosigning once it is replayed. Waits briefly, because the request
     * usually arrives before the replay has caught up.
     */
    approve: (checkpoint: SignedCheckpoint) => approveCheckpoint(checkpoint, running, stop.signal),
    /** Submits a checkpoint that the log has signed. */
    observe: (checkpoint: SignedCheckpoint) => running?.audit.observe(checkpoint),
    status,
    close: async () => {
      stop.abort();
      // Nothing is running while the log is not known.
      if (trustResolver.log !== undefined) await begun;
      await close();
    },
  };
}

async function approveCheckpoint(
  checkpoint: SignedCheckpoint,
  running: Running | undefined,
  signal: AbortSignal,
): Promise<'yes' | 'later' | 'never'> {
  if (running === undefined) return 'later';
  const { audit, recheck } = running;
  for (let waitedMs = 0; waitedMs < APPROVAL_TIMEOUT_MS && !signal.aborted; waitedMs += APPROVAL_POLL_MS) {
    if (audit.rootAt(checkpoint.size) !== undefined) {
      audit.observe(checkpoint);
      return audit.matches(checkpoint) && audit.endsBatch(checkpoint.size) ? 'yes' : 'never';
    }
    if (waitedMs % APPROVAL_RECHECK_MS === 0) recheck();
    await sleep(APPROVAL_POLL_MS, signal);
  }
  return 'later';
}

interface AuditorContext {
  readonly metrics: Metrics;
  /** Called in reverse order, also after a failed start. */
  readonly defer: Cleanup['defer'];
  readonly onFatal: (error: unknown) => void;
}

async function start(agent: Agent, options: AuditorOptions, known: TrustedLog, context: AuditorContext) {
  const { verifier: log, trust } = known;
  const { primitives, conditions, readiness, transport, logger } = agent;
  const { now = () => performance.now(), pollMs = POLL_MS } = options;
  const { metrics, defer, onFatal } = context;
  // First, so that a rewrite below the cut of a recovery is not reported as a mere loss.
  const replayer = await openReplayer({
    ...options,
    trust,
    hash: primitives.hash,
    now: Date.now,
    onEvent: (event) => logger.info(describe(event)),
  });
  defer(replayer.close);
  const inventories = await openInventories({ ...agent, log }, options.pubUrls);
  let onVerified = (): void => undefined;
  const follower = await followLog(agent, known, {
    now,
    timing: { everyMs: pollMs },
    onVerified: () => onVerified(),
  });
  defer(follower.close);

  const { tracker, recheck } = follower;
  const { replica } = replayer;
  const client = createLogClient(agent.source, Date.now);
  const shared = { log, primitives, conditions, readiness, raise: agent.alert, now, client, replica };
  const isEmpty = (): boolean => follower.isEmpty() && replica.size === 0;
  const checks = createChecks({ ...shared, isEmpty, onFatal });
  defer(checks.close);
  const { signal } = checks;
  const limiter = createRateLimiter({
    widthMax: CONCURRENCY_MAX,
    slowMs: SLOW_MS,
    now: () => performance.now(),
    sleep: (ms) => sleep(ms, signal),
  });
  const get: Files['get'] = (path) =>
    limiter.run(() => {
      signal.throwIfAborted();
      return client.files.get(path);
    });
  const files = { ...client.files, get };
  const audit = new Audit({
    ...shared,
    tracker,
    replayer,
    logger,
    signal,
    files,
    readers: openPrivateReaders(files),
  });
  onVerified = () => audit.wake();
  audit.start(checks, readiness, pollMs);

  function offer(signed: SignedSnapshot, from: 'gossip' | 'log' | 'store' = 'log'): void {
    if (signal.aborted) return;
    metrics.compared.inc({ from });
    try {
      audit.offer(signed);
    } catch (error) {
      onFatal(error);
    }
  }

  checks.every(pollMs, 'list', createListCheck({ ...shared, offer }));
  const timestamps = {
    ...shared,
    offer,
    wallClock: Date.now,
    reads: client.linearizable,
    newest: () => tracker.knownSize() - 1,
  };
  checks.every(TIMESTAMP_POLLS * pollMs, 'timestamps', createBackdatingCheck(timestamps));
  for (const kind of ['presence', 'absence'] as const) {
    const probe = createProbe(kind, {
      ...shared,
      offer,
      isStopped: () => audit.stopped !== undefined,
      random: (length) => new Uint8Array(randomBytes(length)),
      onEnd: (end) => metrics.probes.inc({ kind, end }),
    });
    checks.every(2 * options.probeIntervalMs, `${kind} probes`, probe);
  }
  const access = { apiKey: options.storeKey, transport, now: Date.now };
  const nodeLists = discoverNodeLists({ source: agent.source, transport, now: Date.now });
  const stores = inventories.map(({ url, inventory }) =>
    watchStore({
      ...shared,
      url,
      store: createSnapshotSource({ ...access, urls: [url] }),
      inventory,
      onSigned(list) {
        for (const signed of list) offer(signed, 'store');
        return tracker.flush();
      },
      onRelisted: (signed) => audit.recheck(signed),
      onFailure: (error) => logger.error({ err: error }, 'cannot save a snapshot'),
      nodeLists,
      standingOf: (signed) => tracker.standingOf(signed),
      logSize: () => tracker.knownSize(),
      hasRoom: () => tracker.hasRoom(),
    }),
  );
  for (const store of stores) defer(store.close);

  /** Unset until the first heartbeat, because a log may have no gossip. */
  let heartbeat: { readonly size: number; readonly at: number } | undefined;
  const recordHeartbeat = () => void (heartbeat = { size: tracker.knownSize(), at: now() });
  checks.loop(() => {
    if (heartbeat && tracker.knownSize() > heartbeat.size) recordHeartbeat();
    const message = `no heartbeat or new snapshot from ${log.name}; expected one every 10 s`;
    const isSilent = heartbeat && now() - heartbeat.at >= STALE_MS;
    conditions.set('stale', 'head', isSilent ? { code: 'head-stale', message } : undefined);
    return sleep(pollMs, signal);
  });
  agent.onUrls(recheck);
  agent.listen(
    known,
    ({ kind, signedSnapshot, other }) => {
      recordHeartbeat();
      if (kind === 'repeated') return;
      if (other) offer(other, 'gossip');
      offer(signedSnapshot, 'gossip');
      for (const store of stores) store.expect(signedSnapshot);
    },
    (head) => offer(head, 'gossip'),
    () => [tracker.head],
  );
  return { audit, replica, tracker, recheck, stores, limiter };
}

function describe(event: BalloonEvent): string {
  if (event.kind === 'rebuilding') return `opening the replica: ${event.versions} of ${event.of} events`;
  if (event.kind === 'image-corrupt')
    return `the replica image is corrupt and was moved to ${event.aside}: ${event.why}`;
  return `cannot write the replica image: ${String(event.error)}`;
}

type Metrics = ReturnType<typeof registerMetrics>;

function registerMetrics({ registry }: Agent, getRunning: () => Running | undefined) {
  verifiedEventsGauge(registry, () => getRunning()?.audit.size);
  gauge(registry, 'qed_auditor_behind_events', 'Events that are signed and not verified yet.', () =>
    getRunning()?.audit.behindEvents(),
  );
  gauge(registry, 'qed_auditor_behind_seconds', 'Age of the oldest unverified snapshot.', () => {
    const running = getRunning();
    return running && running.audit.behindMs() / 1000;
  });
  gauge(
    registry,
    'qed_auditor_fetch_width',
    'Concurrency limit for requests to the log. Drops to 1 when the log is slow.',
    () => getRunning()?.limiter.width,
  );
  return {
    compared: counter(
      registry,
      'qed_auditor_compared_total',
      'Signed snapshots compared with the verified log, by source: gossip, log or store.',
      'from',
    ),
    probes: counter(
      registry,
      'qed_auditor_probes_total',
      'Membership probes, by kind (presence or absence) and outcome (verified or refused).',
      'kind',
      'end',
    ),
  };
}

function statusOf({ audit, replica, tracker, stores, limiter }: Running, scope: AuditScope) {
  const snapshot = tracker.head?.snapshot;
  return {
    verified: {
      version: audit.size === 0 ? null : audit.size - 1,
      coverage: scope.publicOnly ? 'public' : scope.skipsPayloads ? 'headers' : 'full',
      checkpoint: audit.head?.checkpoint ?? null,
      events: audit.size,
      distinct: replica.distinct,
      stopped: audit.stopped ?? null,
    },
    behind: {
      events: audit.behindEvents(),
      seconds: Math.round(audit.behindMs() / 100) / 10,
      unproven: tracker.unproven(),
      skipped: tracker.drops.total(),
    },
    head: snapshot ? { version: snapshot.version, time: snapshot.time } : null,
    stores: stores.map((one) => one.stats()),
    fetchWidth: limiter.width,
  };
}
