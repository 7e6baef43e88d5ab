// The runtime shared by the publisher, auditor and monitor: identity, gossip, log access, state,
// alerts, metrics and status. Each role starts once the log's vkey is resolved.
//
// Agents and nodes can start in any order; connections are retried in the background.
import { join } from 'node:path';
import { type FastifyBaseLogger } from 'fastify';
import { Registry } from 'prom-client';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type Primitives } from '../../src/core/protocol/proofs/verify.ts';
import { nativePrimitives as primitives } from '../../src/core/crypto/primitives-node.ts';
import { type TrustRoot } from '../../src/core/verify/trust.ts';
import { describeMembersEvent, registerGossipMetrics } from '../../src/server/gossip/metrics.ts';
import { type Gossip } from '../../src/server/gossip/gossip.ts';
import { startMembership, type AgentState, type Member } from '../../src/server/gossip/members.ts';
import { openGossip, portOf } from '../../src/server/gossip/open.ts';
import {
  joinSnapshots,
  subscribeHeads,
  type Heads,
  type Received,
} from '../../src/server/gossip/snapshots.ts';
import { proxyAwareTransport } from '../../src/server/http-toolkit/proxy-node.ts';
import { formatAddress, listen, type ListenConfig } from '../../src/server/http-toolkit/listen.ts';
import { registerDiskMetrics, registerProcessMetrics } from '../../src/server/http-toolkit/metrics.ts';
import { checkProxyFor } from '../../src/server/http-toolkit/proxy-settings.ts';
import { openLevelStore } from '../../src/server/storage/level.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { type Store } from '../../src/server/storage/store.ts';
import { reportUnmet, trackReadiness, type Readiness } from './readiness.ts';
import { watchWrites } from './watch-writes.ts';
import { openAlerts, type Alert, type AlertInput, type AlertKind, type Alerts } from './alerts/alerts.ts';
import { watchConditions, type Conditions } from './alerts/conditions.ts';
import { openRunRecord } from './alerts/run-record.ts';
import { repeat } from '../../src/core/base/sleep.ts';
import { openEvidence, type EvidenceFiles } from './alerts/evidence-files.ts';
import { buildMetricsServer, type Health } from './metrics-server.ts';
import { gauge, gauges, counters } from '../../src/core/base/metrics.ts';
import { openAgentIdentity, type AgentIdentity } from './identity.ts';
import { openTrustResolver, watchVkey, type TrustedLog, type TrustResolver } from './log/resolve-trust.ts';
import { createSnapshotSource, gossipAddressOf, type SnapshotSource } from './log/snapshot-source.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { type Transport } from '../../src/client/transport/transport.ts';

export interface AgentOptions {
  readonly role: 'publisher' | 'auditor' | 'monitor';
  /** Display name for logs and alerts, such as `publisher0`. */
  readonly name: string;
  readonly bind: ListenConfig;
  readonly join: readonly string[];
  readonly metrics: ListenConfig;
  /** Nodes of the log. */
  readonly qedUrls: readonly string[];
  readonly apiKey?: string | undefined;
  /** API key for snapshot stores, including those that receive alerts. */
  readonly storeKey?: string | undefined;
  /** CA certificates in PEM. The public CAs remain trusted, because webhooks need them. */
  readonly ca?: string | undefined;
  readonly trust?: TrustRoot | undefined;
  readonly alertsUrls: readonly string[];
  /** The directory for the agent's state. Without one, state is in memory and lost on exit. */
  readonly statePath?: string | undefined;
  readonly identityPath?: string | undefined;
  readonly passphrase?: string | undefined;
  readonly logger: FastifyBaseLogger;
  readonly software: string;
}

/**
 * The resources that every role shares. They are open until `close`, which releases all of them.
 */
export interface Agent {
  readonly close: () => Promise<void>;
  readonly name: string;
  readonly identity: AgentIdentity;
  readonly trustResolver: TrustResolver;
  /** Fetches snapshots and proofs from the nodes. Its responses are not verified. */
  readonly source: SnapshotSource;
  readonly transport: Transport;
  /**
   * The agent's private store. Key prefixes: a, c, j, k, p, r, u and v for the runtime, s for
   * snapshot stores, x for the role, w for the witness.
   */
  readonly state: Store;
  readonly registry: Registry;
  readonly logger: FastifyBaseLogger;
  readonly primitives: Primitives;
  readonly metricsAddr: string;
  readonly gossipAddr: string;
  /** Signs an alert, and keeps it until every receiver has it. An open alert is not repeated. */
  readonly alert: (alert: AlertInput) => void;
  readonly conditions: Conditions;
  readonly readiness: Readiness;
  /**
   * Subscribes to the log's snapshots on gossip and relays them. Peers receive `heads`, and theirs
   * go to `receiveHead`. A peer's head is signed, but the log may not have published it.
   */
  readonly listen: (
    log: TrustedLog,
    receive: (received: Received) => void,
    receiveHead: (head: SignedSnapshot) => void,
    heads: Heads,
  ) => void;
  /** Sets the role's callback for when more URLs of the log have become known. */
  readonly onUrls: (listener: () => void) => void;
  /**
   * The agent's overall state: `ready` only while all checks run and pass, and no case of tampering
   * is open.
   */
  readonly health: () => Health;
  /** Adds the role's own fields to GET /status. */
  readonly addStatus: (getStatus: () => object) => void;
}

const WATCH_MS = 1_000;
/** Agents often start before the log. */
const UNKNOWN_MS = 60_000;
/** Alert kinds for checks that failed or could not run, without proof of tampering. */
const DEGRADED_KINDS: readonly AlertKind[] = ['inconsistent', 'stale', 'outage'];

/** Opens an agent. If one part cannot be opened, those opened before it are closed again. */
export async function openAgent(options: AgentOptions): Promise<Agent> {
  const { defer, close } = new Cleanup();
  try {
    return { ...(await composeAgent(options, defer)), close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function composeAgent(options: AgentOptions, defer: Cleanup['defer']): Promise<Omit<Agent, 'close'>> {
  const { name, role, logger } = options;
  checkProxyFor([...options.qedUrls, ...options.alertsUrls]);
  let onWriteFailed: ((error: unknown) => void) | undefined;
  const state = watchWrites(await openState(options), (error) => onWriteFailed?.(error));
  defer(() => state.close());
  const identity = openAgentIdentity(options.identityPath, name, options.passphrase);
  const registry = createRegistry(options);
  const { transport, close: closeTransport } = proxyAwareTransport({ ca: options.ca });
  defer(closeTransport);
  const clock = { now: Date.now, jitter: Math.random };
  const source = createSnapshotSource({
    ...clock,
    urls: options.qedUrls,
    apiKey: options.apiKey,
    transport,
    discover: true,
  });
  if (options.apiKey !== undefined && source.apiKey === undefined)
    logger.warn('no log endpoint is configured, so the API key is unused');
  const trustResolver = await openTrustResolver({
    store: state,
    given: options.trust,
    onLearned: ({ vkey, how }) =>
      logger.warn(`no --trust was given: the vkey ${how} is trusted from now on: ${vkey}`),
  });
  const evidence = openEvidence(options.statePath);
  defer(evidence.flush);
  const alerts = await openAlerts({
    ...clock,
    store: state,
    urls: options.alertsUrls,
    storeKey: options.storeKey,
    transport,
    identity,
    name,
    role,
    log: () => trustResolver.log?.verifier.name ?? null,
    openCases: evidence.tampering,
    onRaised: (alert) => raised(alert, evidence, logger),
    onFailure: (url, error) => logger.warn({ err: error }, `cannot deliver an alert to ${url}; retrying`),
  });
  defer(alerts.close);
  onWriteFailed = (error) => {
    onWriteFailed = undefined;
    const message = `cannot write the state; repair the disk and restart: ${reasonOf(error)}`;
    alerts.raise({ kind: 'outage', subject: 'state', message });
  };
  defer(() => void (onWriteFailed = undefined));
  const runRecord = await openRunRecord(state, alerts, () => performance.now());
  const conditions = watchConditions({
    waited: runRecord.waited,
    raise: alerts.raise,
    clear(kind, subject) {
      alerts.clear(kind, subject);
      logger.info(`resolved: ${kind}, ${subject}`);
    },
    now: () => performance.now(),
  });
  defer(() => runRecord.close(conditions.waited()));
  // A separate loop, so that a stalled disk delays no alert.
  defer(repeat(WATCH_MS, () => runRecord.save(conditions.waited())));
  const { bind } = options;
  const gossip = await openGossip({ ...bind, ...bind.address, privateKey: identity.privateKey });
  defer(gossip.close);
  registerGossipMetrics(registry, gossip);
  registerAgentMetrics(registry, alerts, evidence);
  let urlListener: (() => void) | undefined;
  const onUrls = (): void => urlListener?.();
  const readiness = trackReadiness(() => performance.now());
  function health(): Health {
    if (evidence.tampering().length > 0) return 'tampering';
    const isChecking =
      readiness.unmet().length === 0 && !DEGRADED_KINDS.some((kind) => alerts.stats().open[kind] > 0);
    return isChecking ? 'ready' : 'degraded';
  }
  function ownState(): Omit<AgentState, 'time'> {
    const open = Object.entries(alerts.stats().open).flatMap(([kind, count]) => (count > 0 ? [kind] : []));
    // A tampering alert is never cleared, but its case can be acknowledged.
    const cases = evidence.tampering().length > 0 ? ['tampering'] : [];
    return { role, health: health(), open: [...cases, ...open.filter((kind) => kind !== 'tampering')] };
  }
  const members = joinMembers({ options, gossip, source, trustResolver, conditions, onUrls, ownState });
  defer(members.leave);
  const statusParts: (() => object)[] = [];
  let announced = '';
  function watch(): void {
    evidence.flush();
    reportUnmet(readiness.unmet(), conditions);
    const message = 'cannot identify the log: no node or gossip member has sent a vkey';
    conditions.set(
      'outage',
      'vkey',
      trustResolver.log ? undefined : { code: 'vkey-unknown', message },
      UNKNOWN_MS,
    );
    const current = JSON.stringify(ownState());
    if (current !== announced) members.announce();
    announced = current;
  }
  defer(repeat(WATCH_MS, () => Promise.resolve().then(watch)));
  const status = (): unknown => ({
    role,
    name,
    software: options.software,
    vkey: identity.vkey,
    log: trustResolver.log ? describeLog(trustResolver.log) : null,
    qedUrls: source.urls,
    gossip: {
      id: gossip.id,
      addresses: gossip.addresses(),
      peers: gossip.peers().map(({ id, address }) => {
        return { id, address, name: members.members().find((one) => one.id === id)?.name ?? null };
      }),
      messages: gossip.stats(),
    },
    alerts: alerts.stats(),
    health: health(),
    unmet: readiness.unmet(),
    tampering: evidence.tampering(),
    ...Object.fromEntries(statusParts.flatMap((part) => Object.entries(part()))),
  });
  const app = await buildMetricsServer({ access: () => ({ keys: [] }), logger }, registry, {
    status,
    health,
    unmet: readiness.unmet,
  });
  defer(() => app.close());
  const metricsAddr = formatAddress(await listen(app, options.metrics));
  const gossipAddr = formatAddress({ host: bind.address.host, port: portOf(gossip) });
  logger.info(
    `${role} ${name}: gossip at ${gossipAddr} as ${gossip.id}, metrics and status at http://${metricsAddr}`,
  );
  return {
    name,
    identity,
    trustResolver,
    source,
    transport,
    state,
    registry,
    logger,
    primitives,
    metricsAddr,
    gossipAddr,
    alert: (alert: AlertInput) => {
      // A new case must not be suppressed as a duplicate of an acknowledged one.
      if (evidence.opensCase(alert)) alerts.clear(alert.kind, alert.subject);
      alerts.raise(alert);
    },
    conditions,
    readiness,
    listen: (log, receive, receiveHead, heads) => {
      const snapshots = joinSnapshots(gossip, {
        trust: { log: log.verifier },
        primitives,
        heads,
        now: () => performance.now(),
        receive(received) {
          const { kind, signedSnapshot } = received;
          logger.debug(`gossip delivered version ${signedSnapshot.snapshot.version}, ${kind}`);
          receive(received);
        },
      });
      defer(subscribeHeads(gossip, { trust: { log: log.verifier }, primitives, receive: receiveHead }));
      members.announce();
      defer(snapshots.close);
    },
    onUrls: (listener: () => void) => void (urlListener = listener),
    health,
    addStatus: (getStatus: () => object) => void statusParts.push(getStatus),
  };
}

async function openState({ statePath, logger }: AgentOptions): Promise<Store> {
  if (statePath === undefined) {
    logger.warn('no --state-dir: verified state is lost when the agent stops');
    return openMemoryStore();
  }
  return openLevelStore(join(statePath, 'db'), {
    cacheBytes: 8 * 1024 * 1024,
    writeBufferBytes: 4 * 1024 * 1024,
  }).catch((cause: unknown) => {
    if (!(cause instanceof QedError) || cause.code !== 'store-corrupt') throw cause;
    // The default hint is for nodes. A witness with its key but no state can cosign a fork.
    throw new QedError(cause.code, cause.message, {
      hint: 'Keep this directory for its evidence, and start the agent with a new --state-dir. A witness also needs a new key.',
      cause,
    });
  });
}

interface MembershipContext {
  readonly options: AgentOptions;
  readonly gossip: Gossip;
  readonly source: SnapshotSource;
  readonly trustResolver: TrustResolver;
  readonly conditions: Conditions;
  readonly onUrls: () => void;
  readonly ownState: () => Omit<AgentState, 'time'>;
}

/**
 * Joins gossip through configured and advertised addresses, and discovers the log's vkey and
 * endpoints.
 */
function joinMembers({
  options,
  gossip,
  source,
  trustResolver,
  conditions,
  onUrls,
  ownState,
}: MembershipContext) {
  const { logger, role, name } = options;

  function observeVkey(
    vkey: string,
    how: 'first seen at a QED URL' | 'first heard from a joined member',
    who: string,
  ): void {
    trustResolver.observe(vkey, how);
    if (trustResolver.log) watchVkey(conditions, who, vkey, trustResolver.log.verifier);
    else logger.warn(`${who} reports an invalid vkey: ${vkey}`);
  }

  async function discover(): Promise<readonly string[]> {
    const infos = await source.infos();
    for (const { vkey, url } of infos)
      if (vkey !== undefined) observeVkey(vkey, 'first seen at a QED URL', url);
    return infos.flatMap((info) => gossipAddressOf(info) ?? []);
  }

  function onMember(member: Member, isSeed: boolean): void {
    if (!isSeed) return;
    const [vkey, ...others] = member.vkeys;
    // A member that advertises several logs is ambiguous.
    if (vkey !== undefined && others.length === 0)
      observeVkey(vkey, 'first heard from a joined member', `the joined member ${member.name}`);
    const before = source.urls.length;
    const { log } = trustResolver;
    if (log && member.vkeys.includes(log.vkey)) source.addGossipUrls(member.qedUrls);
    if (source.urls.length === before) return;
    logger.info(`gossip member ${member.name} advertised log endpoints: ${source.urls.join(', ')}`);
    onUrls();
  }

  return startMembership({
    gossip,
    join: options.join,
    discover,
    announcement: () => ({
      name,
      vkeys: trustResolver.log === undefined ? [] : [trustResolver.log.vkey],
      qedUrls: source.urls.slice(0, 8),
      agent: { ...ownState(), time: Date.now() },
    }),
    onEvent(event) {
      const line = describeMembersEvent(event);
      if (line) logger[line.level](`${role} ${name}: ${line.text}`);
    },
    onMember,
    now: () => performance.now(),
    jitter: Math.random,
  });
}

function raised(alert: Alert, files: EvidenceFiles, logger: FastifyBaseLogger): void {
  const { kind, subject, message } = alert;
  logger.error({ kind, subject }, `ALERT ${kind}: ${message}`);
  try {
    const path = files.save(alert);
    if (path !== undefined) logger.error(`evidence saved to ${path}`);
  } catch (error) {
    // Alerts omit large evidence, so this may be the only copy.
    logger.error({ err: error, evidence: alert.evidence }, 'cannot write the evidence file');
  }
}

function createRegistry({ role, statePath }: AgentOptions): Registry {
  const registry = new Registry();
  registerProcessMetrics(registry);
  if (statePath !== undefined) registerDiskMetrics(registry, statePath);
  gauges(registry, 'qed_agent_info', 'Always 1. The label is the role of the agent.', 'role', () => [
    [role, 1],
  ]);
  return registry;
}

function registerAgentMetrics(registry: Registry, alerts: Alerts, evidence: EvidenceFiles): void {
  counters(
    registry,
    'qed_agent_alerts_total',
    'Alerts raised, by kind: tampering, inconsistent, stale, outage or lag.',
    'kind',
    () => alerts.stats().raised,
  );
  gauges(registry, 'qed_agent_alerts_open', 'Unresolved alerts, by kind.', 'kind', () =>
    Object.entries(alerts.stats().open),
  );
  gauge(
    registry,
    'qed_agent_alerts_waiting',
    'Alerts awaiting delivery to the slowest receiver.',
    () => alerts.stats().waiting,
  );
  gauge(
    registry,
    'qed_agent_tampering_cases',
    'Unacknowledged cases of proven tampering.',
    () => evidence.tampering().length,
  );
}

const describeLog = ({ verifier, vkey, how }: TrustedLog) => ({ origin: verifier.name, vkey, how });
