// The monitor verifies that all snapshots from gossip, nodes and stores are consistent with its
// latest verified one. It also checks that the log responds, makes progress and publishes to
// gossip.
//
// Tampering alerts carry evidence that is verifiable with the vkey alone.
import { repeat } from '../../src/core/base/sleep.ts';
import { type Agent } from '../runtime/agent.ts';
import { followTiming, type FollowTiming } from '../runtime/log/follower.ts';
import { startRole } from '../runtime/role.ts';
import { openJournal } from '../runtime/snapshots/journal.ts';
import { subscribeToLog, registerSubscriptionMetrics } from '../runtime/snapshots/subscription.ts';
import { openInventories } from '../store/cross-check.ts';
import { type SignedCheckpoint } from '../witness/witness.ts';
import { trackHeartbeat } from './heartbeat.ts';
import { watchNodes } from './node-checks.ts';
import { registerMetrics, statusOf, type MonitorComponents } from './status.ts';
import { watchStores } from './store-checks.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';

export interface MonitorOptions {
  /** Configured nodes of the log. */
  readonly endpoints: readonly string[];
  /** Snapshot stores. */
  readonly stores: readonly string[];
  /** API key of the stores. */
  readonly storeKey?: string | undefined;
  /** Number of snapshots to retain. */
  readonly keep: number;
  /** Replaces `RECENT_SNAPSHOTS` in tests. */
  readonly recentSnapshots?: number | undefined;
  readonly timing?: Partial<MonitorTiming>;
  readonly now: () => number;
}

export interface MonitorTiming extends FollowTiming {
  /** Time without a heartbeat (normally every 10 s) after which the log is considered stalled. */
  readonly maxAgeMs: number;
}

const monitorTiming: MonitorTiming = { ...followTiming, maxAgeMs: 60_000 };

export interface Monitor {
  /** The latest verified snapshot. */
  readonly head: () => SignedSnapshot | undefined;
  /** The largest signed size, even if it is not proven yet. */
  readonly knownSize: () => number;
  /** Submits a checkpoint that the log has signed. */
  readonly observe: (checkpoint: SignedCheckpoint) => void;
  readonly status: () => Readonly<Record<string, unknown>>;
  readonly close: () => Promise<void>;
}

/** Resolves when the journal is open. Watching starts when the log is known. */
export async function startMonitor(agent: Agent, options: MonitorOptions): Promise<Monitor> {
  const { logger, registry, conditions } = agent;
  const { now } = options;
  const journal = await openJournal(agent.state, options.keep);
  const metrics = registerSubscriptionMetrics(registry);
  const timing = { ...monitorTiming, ...options.timing };
  let parts: MonitorComponents | undefined;
  registerMetrics(registry, () => parts);
  const status = () => (parts ? statusOf(parts) : {});
  agent.addStatus(status);

  const close = await startRole(agent, 'monitor', async (log) => {
    const shared = { ...agent, ...timing, log: log.verifier, raise: agent.alert, now };
    const inventories = await openInventories(shared, options.stores);
    const nodes = watchNodes({ ...shared, named: options.endpoints });
    const heartbeat = trackHeartbeat({ ...shared, policy: log.trust.policy });
    const subscription = await subscribeToLog({
      agent,
      journal,
      log,
      metrics,
      now,
      timing,
      nodes: nodes.discover,
      onPolled(poll) {
        nodes.watch(poll);
        heartbeat.watch(
          poll,
          nodes.all().some((node) => node.gossips),
        );
      },
      onAdded: (added) => added.forEach(stores.expect),
      onGossip: heartbeat.onGossip,
    });
    const { tracker } = subscription;
    const stores = watchStores({
      ...shared,
      journal,
      tracker,
      stores: inventories,
      nodeLists: () =>
        Promise.resolve(nodes.all().map(({ url, source }) => ({ url, published: source.published }))),
      recentSnapshots: options.recentSnapshots,
      apiKey: options.storeKey,
      onFailure: (error) => logger.error({ err: error }, 'cannot save a snapshot'),
    });
    const stopProbes = repeat(timing.everyMs, nodes.probeRetired);
    parts = { ...subscription, conditions, journal, nodes, stores, heartbeat };
    logger.info(`watching ${log.verifier.name}`);
    return () => Promise.all([subscription.close(), stores.close(), stopProbes()]);
  });

  return {
    head: () => parts?.tracker.head,
    knownSize: () => parts?.tracker.knownSize() ?? 0,
    observe: (checkpoint: SignedCheckpoint) => parts?.observe(checkpoint),
    status,
    close,
  };
}
