// The monitor's GET /status fields and metrics.
import { type Registry } from 'prom-client';
import { gauge, gauges } from '../../src/core/base/metrics.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { type Conditions } from '../runtime/alerts/conditions.ts';
import { type WatchedNode } from './node-checks.ts';
import { type Heartbeat } from './heartbeat.ts';
import { type StoreStats } from '../store/cross-check.ts';
import { type Subscription } from '../runtime/snapshots/subscription.ts';
import { verifiedEventsGauge } from '../runtime/metrics-server.ts';

export interface MonitorComponents extends Subscription {
  readonly nodes: { readonly list: () => readonly WatchedNode[] };
  readonly stores: { readonly stats: () => readonly StoreStats[] };
  readonly heartbeat: Heartbeat;
  readonly conditions: Conditions;
  readonly journal: Journal;
}

export function statusOf(parts: MonitorComponents): Readonly<Record<string, unknown>> {
  const { tracker, nodes, stores, heartbeat, journal, worker } = parts;
  const version = tracker.head?.snapshot.version ?? -1;
  const heardMs = heartbeat.heardMs();
  return {
    verified: {
      version: version < 0 ? null : version,
      complete: journal.complete < 0 ? null : journal.complete,
    },
    behind: {
      events: Math.max(0, tracker.knownSize() - version - 1),
      snapshots: worker.stats().waiting,
      unproven: tracker.unproven(),
      skipped: tracker.drops.total(),
      heardSecondsAgo: heardMs === undefined ? null : Math.round(heardMs / 1000),
    },
    intake: parts.intake.stats(),
    nodes: nodes.list().map(({ url, size }) => ({ url, size: size ?? null })),
    stores: stores.stats(),
    wrong: parts.conditions.open(),
  };
}

/** The callback returns undefined until the log is identified. */
export function registerMetrics(
  registry: Registry,
  getComponents: () => MonitorComponents | undefined,
): void {
  verifiedEventsGauge(
    registry,
    () => getComponents() && (getComponents()?.tracker.head?.snapshot.version ?? -1) + 1,
  );
  gauge(registry, 'qed_monitor_heard_seconds', 'Time since gossip last delivered the latest head.', () => {
    const heardMs = getComponents()?.heartbeat.heardMs();
    return heardMs === undefined ? undefined : heardMs / 1000;
  });
  gauge(registry, 'qed_monitor_unproven', 'Signed snapshots awaiting a consistency proof.', () =>
    getComponents()?.tracker.unproven(),
  );
  gauges(registry, 'qed_monitor_node_events', 'Log size reported by a node.', 'node', () =>
    (getComponents()?.nodes.list() ?? []).flatMap(({ url, size }) =>
      size === undefined ? [] : [[url, size]],
    ),
  );
  const stores = () => getComponents()?.stores.stats() ?? [];
  gauges(registry, 'qed_monitor_store_events', 'Log size reported by a store.', 'store', () =>
    stores().map(({ url, versionLast }) => [url, versionLast + 1]),
  );
  gauges(
    registry,
    'qed_monitor_store_missing',
    'Published snapshots that a store has yet to receive, although it has later ones.',
    'store',
    () => stores().map(({ url, missing }) => [url, missing]),
  );
}
