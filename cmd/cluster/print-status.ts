// Formats cluster status and drill results.
import { formatTable } from '../cli/table.ts';
import { type EtcdView } from './local/etcd.ts';
import { type Round, type Failover } from './local/failover.ts';
import { type NodeStatus } from './local/node-status.ts';
import { type NodeProcess } from './local/processes.ts';

export function describeStatus(views: readonly NodeStatus[]): string {
  const newest = Math.max(...views.map(({ version }) => version ?? -1));
  const rows = views.map((view) => [
    view.nodeId,
    stateOf(view),
    view.role === undefined ? '-' : view.isVoter === false ? 'learner' : view.role,
    view.term?.toLocaleString('en') ?? '-',
    view.version?.toLocaleString('en') ?? '-',
    view.role === undefined ? '-' : (newest - (view.version ?? -1)).toLocaleString('en'),
    roundTripsOf(view),
    view.pid?.toString() ?? '-',
    view.isStale ? 'stale pid file' : (view.reason ?? ''),
  ]);
  return formatTable([
    ['node', 'state', 'role', 'term', 'version', 'lag', 'round trips', 'pid', ''],
    ...rows,
  ]);
}

export interface ProxyStatus extends NodeProcess {
  /** The one-way delay between the etcd members. Undefined if the proxy does not respond. */
  readonly delayMs: number | undefined;
}

/** Empty unless the cluster uses etcd. */
export function describeEtcd(views: readonly EtcdView[], proxy: ProxyStatus | undefined): string[] {
  if (views.length === 0) return [];
  const rows = views.map(({ nodeId, url, state, isHealthy, isLeader, term, appliedIndex, pid }) => [
    nodeId,
    state !== 'running' || isHealthy ? state : term === undefined ? 'not responding' : 'no leader',
    isLeader ? 'leader' : isHealthy ? 'follower' : '-',
    term?.toLocaleString('en') ?? '-',
    appliedIndex?.toLocaleString('en') ?? '-',
    url,
    pid?.toString() ?? '-',
  ]);
  const table = formatTable([['etcd', 'state', 'role', 'term', 'index', 'endpoint', 'pid'], ...rows]);
  if (!proxy || proxy.delayMs === 0) return [table];
  if (proxy.delayMs !== undefined)
    return [table, `One-way delay between the etcd members: ${proxy.delayMs} ms`];
  if (views.every(({ state }) => state === 'stopped')) return [table];
  return [table, 'The proxy between the etcd members is down. Run qed cluster stop, then qed cluster run.'];
}

function stateOf({ process, isReady }: NodeStatus): string {
  return process !== 'running' || isReady ? process : 'not ready';
}

function roundTripsOf({ roundTripsMs }: NodeStatus): string {
  return (
    Object.entries(roundTripsMs)
      .map(([nodeId, ms]) => `${nodeId} ${milliseconds(ms)}`)
      .join(', ') || '-'
  );
}

export function describeRound(
  { mode, title, leader, newLeader, term, leaderMs, stallMs, recoveryMs, backMs, digests }: Round,
  number: number,
): string {
  const done = mode === 'kill' ? 'killed' : 'paused';
  return (
    `round ${number}: ${done} ${title} ${leader}; ${newLeader} leads after ${seconds(leaderMs)} (term ${term}); ` +
    `appends stalled for ${seconds(stallMs)}; every running node appends after ${seconds(recoveryMs)}; ` +
    `${leader} is back after ${seconds(backMs)}; ` +
    `all digests agree at version ${digests.version.toLocaleString('en')}`
  );
}

export function describeFailover({ rounds, verdict, timedOut }: Failover): string {
  const { acknowledged, lost, doubled, checkpoints, problems } = verdict;
  const isHealthy = problems.length === 0;
  return [
    `median time to a new leader: ${seconds(median(rounds.map(({ leaderMs }) => leaderMs)))}`,
    `longest time without an acknowledged append: ${seconds(Math.max(...rounds.map(({ stallMs }) => stallMs)))}`,
    `${acknowledged.toLocaleString('en')} events acknowledged, ${doubled} of them in the log twice; ${timedOut} timed out; ` +
      `${checkpoints.toLocaleString('en')} signed snapshots ${isHealthy ? 'agree with one log' : 'checked'}`,
    ...problems.map((problem) => `problem: ${problem}`),
    `${lost} acknowledged events lost`,
  ].join('\n');
}

export function median(numbers: readonly number[]): number {
  return [...numbers].sort((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? 0;
}

export function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(2)} s`;
}

function milliseconds(ms: number): string {
  return `${ms < 10 ? ms.toFixed(1) : ms.toFixed(0)} ms`;
}
