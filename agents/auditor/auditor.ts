// The auditor replays the log and compares the result with the log's responses, gossip and snapshot
// stores.
import { randomBytes, randomInt } from 'node:crypto';
import { join } from 'node:path';
import { sleep } from '../../src/base/sleep.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Received } from '../../src/gossip/snapshots.ts';
import { type BalloonEvent } from '../../src/state/hyper-disk/open-hyper.ts';
import { type Agent } from '../runtime/agent.ts';
import { counter, gauge } from '../../src/base/metrics.ts';
import { type TrustedLog } from '../runtime/log/resolve-trust.ts';
import { createSnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Approve, type SignedCheckpoint } from '../witness/witness.ts';
import { createLogClient, type LogClient } from '../runtime/log/log-client.ts';
import { startAudit, type Audit, type SnapshotOrigin } from './audit-loop.ts';
import { createBootstrap } from '../../src/archive/bootstrap.ts';
import { type Files } from '../../src/storage/archive-files.ts';
import { watchBackdating } from './backdating.ts';
import { openCoverage, type Coverage } from './coverage.ts';
import { createRateLimiter, type RateLimiter } from './rate-limiter.ts';
import { createConsistencyCheck } from '../runtime/snapshots/check-consistency.ts';
import { startProbes, type Probes } from './membership-probes.ts';
import { openReplica } from '../../src/replay/audit-replica.ts';
import { watchStore, type StoreWatch } from '../store/cross-check.ts';
import { PRIVATE_CHECKS, type AuditScope } from './private-data.ts';

export interface AuditorOptions extends AuditScope {
  /** Snapshot stores. */
  readonly pubUrls: readonly string[];
  readonly storeKey?: string | undefined;
  /** Interval between membership probes. */
  readonly probeIntervalMs: number;
  /** The directory of the agent's state, in which the replica is stored. */
  readonly statePath?: string | undefined;
  /** Bytes of memory for the hyper tree. */
  readonly memory?: number | undefined;
  /** An archive to read entries from instead of the log. */
  readonly bootstrapFrom?: Files | undefined;
  /** The time against which entries are checked for backdating. */
  readonly wallClock?: () => number;
}

export interface Auditor {
  /** The newest snapshot, once everything up to it is replayed. */
  readonly head: () => SignedSnapshot | undefined;
  /** The largest signed size, even if it is not replayed yet. */
  readonly knownSize: () => number;
  /**
   * Approves a checkpoint for cosigning once it is replayed. Waits briefly, because the request
   * usually arrives before the replay has caught up.
   */
  readonly approve: Approve;
  /** Submits a checkpoint that the log has signed. */
  readonly observe: (checkpoint: SignedCheckpoint) => void;
  readonly status: () => Readonly<Record<string, unknown>>;
  readonly close: () => Promise<void>;
}

/** Maximum concurrent requests, and the latency above which a response is slow. */
const CONCURRENCY_MAX = 8;
const SLOW_MS = 500;
/** Grace period before alerting, because agents often start before the log. */
const UNKNOWN_MS = 60_000;
/** Approval timeout, and the intervals for polling the replica and the log meanwhile. */
const APPROVAL_TIMEOUT_MS = 3_000;
const APPROVAL_POLL_MS = 25;
const APPROVAL_RECHECK_MS = 500;

/** The parts that run once the log is known. */
interface Running {
  readonly coverage: Coverage;
  readonly audit: Audit;
  readonly probes: Probes;
  readonly stopBackdatingWatch: () => Promise<void>;
  readonly stores: readonly StoreWatch[];
  readonly limiter: RateLimiter;
}

export function startAuditor(agent: Agent, options: AuditorOptions): Auditor {
  const { logger, trustResolver, conditions } = agent;
  const stop = new AbortController();
  let running: Running | undefined;
  let failure: string | undefined;
  const metrics = registerMetrics(agent, () => running);
  const status = () => statusOf(running, [...(failure === undefined ? [] : [failure]), ...conditions.open()]);
  agent.setStatus(status);

  function onFatal(error: unknown): void {
    failure = error instanceof Error ? error.message : String(error);
    logger.error({ err: error }, 'audit stopped: internal auditor failure');
    const code = error instanceof QedError ? error.code : 'bug';
    const message = `audit stopped, the log is no longer verified: internal auditor failure: ${failure}`;
    agent.alert({ kind: 'outage', subject: 'auditor', code, message });
  }

  /** Alerts if the log's key is still unknown after the grace period. */
  const waiting = setTimeout(() => {
    const message = `cannot identify the log to audit: no vkey received from gossip or the endpoints (${agent.source.urls.join(', ') || 'no URL'})`;
    conditions.set('outage', 'log', { code: 'vkey-unknown', message });
  }, UNKNOWN_MS);

  const begun = trustResolver.known.then(async (log) => {
    clearTimeout(waiting);
    conditions.set('outage', 'log');
    if (stop.signal.aborted) return;
    running = await start(agent, options, log, { metrics, signal: stop.signal, onFatal });
    const { coverage } = running;
    logger.info(`auditing ${log.verifier.name}, ${coverage.size} events already verified`);
  });
  begun.catch(onFatal);
  return {
    head() {
      const { head, size = 0 } = running?.coverage ?? {};
      return head && head.snapshot.version < size ? head : undefined;
    },
    knownSize: () => (running ? Math.max(running.coverage.size, running.audit.knownSize()) : 0),
    approve: (checkpoint) => approveCheckpoint(checkpoint, running, stop.signal),
    observe: (checkpoint) => running?.coverage.observe(checkpoint),
    status,
    async close() {
      clearTimeout(waiting);
      stop.abort();
      // Nothing is running while the log is not known.
      if (trustResolver.log !== undefined) await begun.catch(() => undefined);
      if (running === undefined) return;
      const { probes, stores, audit, stopBackdatingWatch } = running;
      await Promise.all([
        probes.close(),
        stopBackdatingWatch(),
        audit.close(),
        ...stores.map((one) => one.close()),
      ]);
    },
  };
}

async function approveCheckpoint(
  checkpoint: SignedCheckpoint,
  running: Running | undefined,
  signal: AbortSignal,
): Promise<'yes' | 'later' | 'never'> {
  if (running === undefined) return 'later';
  const { coverage, audit } = running;
  for (let waitedMs = 0; waitedMs < APPROVAL_TIMEOUT_MS && !signal.aborted; waitedMs += APPROVAL_POLL_MS) {
    const replayed = coverage.rootAt(checkpoint.size);
    if (replayed !== undefined) {
      coverage.observe(checkpoint);
      return equalBytes(replayed, checkpoint.root) ? 'yes' : 'never';
    }
    if (waitedMs % APPROVAL_RECHECK_MS === 0) audit.recheck();
    await sleep(APPROVAL_POLL_MS, signal);
  }
  return 'later';
}

interface AuditorContext {
  readonly metrics: Metrics;
  readonly signal: AbortSignal;
  readonly onFatal: (error: unknown) => void;
}

async function start(
  agent: Agent,
  options: AuditorOptions,
  known: TrustedLog,
  context: AuditorContext,
): Promise<Running> {
  const { verifier: log } = known;
  const { primitives, state, conditions, readiness, transport } = agent;
  const { metrics, signal, onFatal } = context;
  const now = (): number => performance.now();
  const watch: WatchContext = { log, primitives, conditions, raise: agent.alert, now };
  const client = createLogClient(agent.source, Date.now);
  const limiter = createRateLimiter({
    widthMax: CONCURRENCY_MAX,
    slowMs: SLOW_MS,
    now,
    sleep: (ms) => sleep(ms, signal),
  });
  const onSigned = (signed: SignedSnapshot): void => audit.offer(signed, 'log');
  const coverage = await openAgentCoverage(agent, options, watch, { client, limiter, signal, onSigned });
  const onCompared = (origin: SnapshotOrigin): void => metrics.compared.inc({ from: origin });
  const prove = createConsistencyCheck(log, client, primitives);
  const audit = startAudit({ ...watch, client, prove, coverage, state, readiness, onCompared, onFatal });
  const probes = startProbes({
    ...watch,
    client,
    coverage,
    audit,
    random: (length) => new Uint8Array(randomBytes(length)),
    everyMs: options.probeIntervalMs,
    onEnd: (kind, end) => metrics.probes.inc({ kind, end }),
  });
  const stores = options.pubUrls.map((url) =>
    watchStore({
      ...watch,
      url,
      readiness,
      store: createSnapshotSource({
        urls: [url],
        apiKey: options.storeKey,
        transport,
        now: Date.now,
        jitter: Math.random,
      }),
      onSigned: (signed) => audit.offer(signed, 'store'),
      hasRoom: audit.hasRoom,
    }),
  );
  agent.onUrls(() => audit.recheck());
  agent.listen(
    known,
    (received) => onGossip(received, audit, stores),
    (head) => audit.offer(head, 'gossip'),
    () => [coverage.head],
  );
  const stopBackdatingWatch = watchBackdating(
    {
      ...watch,
      reads: client.linearizable,
      audit,
      newest: () => audit.stats().newest,
      wallClock: options.wallClock ?? Date.now,
    },
    onFatal,
  );
  return { coverage, audit, probes, stopBackdatingWatch, stores, limiter };
}

function onGossip(
  { kind, signedSnapshot, other }: Received,
  audit: Audit,
  stores: readonly StoreWatch[],
): void {
  audit.recordHeartbeat();
  if (kind === 'repeated') return;
  if (other !== undefined) audit.offer(other, 'gossip');
  audit.offer(signedSnapshot, 'gossip');
  for (const store of stores) store.expect(signedSnapshot);
}

interface FetchContext {
  readonly client: LogClient & { readonly files: Files };
  readonly limiter: RateLimiter;
  readonly signal: AbortSignal;
  readonly onSigned: (signed: SignedSnapshot) => void;
}

async function openAgentCoverage(
  agent: Agent,
  { statePath, memory, bootstrapFrom, publicOnly, skipsPayloads }: AuditorOptions,
  watch: WatchContext,
  { client, limiter, signal, onSigned }: FetchContext,
): Promise<Coverage> {
  const { state, logger } = agent;
  const prove = createConsistencyCheck(watch.log, client, watch.primitives);
  if (publicOnly) logger.warn(`running public checks only; not checked: ${PRIVATE_CHECKS}`);
  else if (skipsPayloads) logger.warn('not checked: payloads and the labels derived from them');
  const replica = await openReplica({
    publicOnly,
    path: statePath === undefined ? undefined : join(statePath, 'replica'),
    memory,
    hash: watch.primitives.hash,
    onEvent: (event) => logger.info(describe(event)),
  });
  try {
    const archived =
      bootstrapFrom &&
      createBootstrap(bootstrapFrom, watch.log, (error) =>
        logger.warn(
          { err: error },
          `cannot read entries from ${bootstrapFrom.name}; falling back to the log`,
        ),
      );
    return openCoverage({
      ...watch,
      client,
      prove,
      state,
      below: (below) => randomInt(below),
      publicOnly,
      skipsPayloads,
      files: { ...client.files, get: (path) => limiter.run(() => client.files.get(path)) },
      limiter,
      replica,
      signal,
      onSigned,
      archived,
      statePath,
      keepsFiles: statePath !== undefined,
    });
  } catch (error) {
    await replica.close();
    throw error;
  }
}

function describe(event: BalloonEvent): string {
  if (event.kind === 'rebuilding') return `opening the replica: ${event.versions} of ${event.of} events`;
  if (event.kind === 'image-corrupt')
    return `the replica image is corrupt and was moved to ${event.aside}: ${event.why}`;
  return `cannot write the replica image: ${String(event.error)}`;
}

type Metrics = ReturnType<typeof registerMetrics>;

function registerMetrics({ registry }: Agent, getRunning: () => Running | undefined) {
  gauge(
    registry,
    'qed_agent_verified_events',
    'Log size in the latest verified snapshot.',
    () => getRunning()?.coverage.size,
  );
  gauge(
    registry,
    'qed_auditor_behind_events',
    'Events that are signed and not verified yet.',
    () => getRunning()?.audit.stats().behindEvents,
  );
  gauge(registry, 'qed_auditor_behind_seconds', 'Age of the oldest unverified snapshot.', () => {
    const running = getRunning();
    return running && running.audit.stats().behindMs / 1000;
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

function statusOf(running: Running | undefined, wrong: readonly string[]): Readonly<Record<string, unknown>> {
  if (running === undefined) return { wrong };
  const { coverage, audit, stores, limiter } = running;
  const { newest, behindEvents, behindMs, compared, waiting, dropped } = audit.stats();
  return {
    wrong,
    verified: { version: coverage.size === 0 ? null : coverage.size - 1, ...coverage.stats() },
    head: headOf(coverage.head),
    newest: newest < 0 ? null : newest,
    behind: { events: behindEvents, seconds: Math.round(behindMs / 100) / 10 },
    states: { compared, waiting, dropped },
    stores: stores.map((one) => one.stats()),
    fetchWidth: limiter.width,
  };
}

function headOf(head: SignedSnapshot | undefined): unknown {
  return head === undefined ? null : { version: head.snapshot.version, time: head.snapshot.time };
}
