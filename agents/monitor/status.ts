// The monitor's GET /status fields and metrics.
import { type Registry } from 'prom-client';
import { gauge } from '../../src/base/metrics.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { type Conditions } from '../runtime/alerts/conditions.ts';
import { type Heartbeat } from './heartbeat.ts';
import { type Subscription } from '../runtime/snapshots/subscription.ts';

export interface MonitorComponents extends Subscription {
  readonly heartbeat: Heartbeat;
  readonly conditions: Conditions;
  readonly journal: Journal;
}

export function statusOf(parts: MonitorComponents): Readonly<Record<string, unknown>> {
  const { tracker, heartbeat, journal, worker } = parts;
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
      heardSecondsAgo: heardMs === undefined ? null : Math.round(heardMs / 1000),
    },
    wrong: parts.conditions.open(),
  };
}

/** The callback returns undefined until the log is identified. */
export function registerMetrics(
  registry: Registry,
  getComponents: () => MonitorComponents | undefined,
): void {
  gauge(
    registry,
    'qed_agent_verified_events',
    'Log size in the latest verified snapshot.',
    () => getComponents() && (getComponents()?.tracker.head?.snapshot.version ?? -1) + 1,
  );
  gauge(registry, 'qed_monitor_heard_seconds', 'Time since gossip last delivered the latest head.', () => {
    const heardMs = getComponents()?.heartbeat.heardMs();
    return heardMs === undefined ? undefined : heardMs / 1000;
  });
}
