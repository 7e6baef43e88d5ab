// Formats cluster status and drill results.
import { formatTable } from '../cli/table.ts';
import { type EtcdView } from './local/etcd.ts';
import { type Round, type Failover } from './local/failover.ts';
import { type NodeStatus } from './local/node-status.ts';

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

/** Empty unless the cluster uses etcd. */
export function describeEtcd(views: readonly EtcdView[]): string[] {
  if (views.length === 0) return [];
  const rows = views.map(({ nodeId, state, isHealthy, isLeader, pid }) => [
    nodeId,
    state === 'running' && !isHealthy ? 'no leader' : state,
    isLeader ? 'leader' : isHealthy ? 'follower' : '-',
    pid?.toString() ?? '-',
  ]);
  return [formatTable([['etcd', 'state', 'role', 'pid'], ...rows])];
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
  { mode, leader, newLeader, term, leaderMs, stallMs, backMs, digests }: Round,
  number: number,
): string {
  const done = mode === 'kill' ? 'killed' : 'paused';
  return (
    `round ${number}: ${done} the leader ${leader}; ${newLeader} leads after ${seconds(leaderMs)} (term ${term}); ` +
    `appends stalled for ${seconds(stallMs)}; ${leader} is back after ${seconds(backMs)}; ` +
    `all digests agree at version ${digests.version.toLocaleString('en')}`
  );
}

export function describeFailover({ rounds, verdict, timedOut }: Failover): string {
  const { acknowledged, lost, doubled, checkpoints, problems } = verdict;
  const isHealthy = problems.length === 0;
  return [
    `median time to a new leader: ${seconds(median(rounds.map(({ leaderMs }) => leaderMs)))}`,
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
