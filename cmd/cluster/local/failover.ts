// qed cluster failover: repeatedly fails the leader of the nodes or of etcd under load, and
// verifies that the cluster recovers without data loss.
import { setTimeout as pause } from 'node:timers/promises';
import { QedError } from '../../../src/core/base/errors.ts';
import { type DrillTarget } from './drill-targets.ts';
import { type Cluster, type ClusterNode, type Runner } from './layout.ts';
import { verifyLoad, type Verdict } from './verify-load.ts';
import { startLoad, type Load } from './load.ts';
import { killNode, inspectProcess, pauseNode, resumeNode, resumeOnExit } from './processes.ts';
import { startRunner } from './start-stop.ts';
import {
  fetchSnapshot,
  until,
  untilAgree,
  untilSettled,
  fetchStatuses,
  type Digests,
} from './node-status.ts';

/** `kill` simulates a crash, `pause` a hung machine. */
type FailureMode = 'kill' | 'pause';

export interface Round {
  readonly mode: FailureMode;
  /** Whose leader failed. */
  readonly title: string;
  readonly leader: string;
  readonly newLeader: string;
  readonly term: number;
  /** Time until another one reports itself as leader. */
  readonly leaderMs: number;
  /** The longest time without an acknowledgment. */
  readonly stallMs: number;
  /** Time until every node that did not fail has acknowledged an append. */
  readonly recoveryMs: number;
  /** Time from restoring the old leader until it has caught up. */
  readonly backMs: number;
  readonly digests: Digests;
}

export interface Failover {
  readonly rounds: readonly Round[];
  readonly verdict: Verdict;
  /** Number of appends that timed out. */
  readonly timedOut: number;
}

export interface FailoverOptions {
  readonly mode: FailureMode;
  readonly target: DrillTarget;
  readonly rounds: number;
  readonly signal: AbortSignal;
  readonly onRound: (round: Round, number: number) => void;
  /** Called before each step that takes long. */
  readonly onStep: (line: string) => void;
}

const WORKERS = 16;
const SETTLED_MS = 60_000;
const LEADER_MS = 30_000;
const CATCH_UP_TIMEOUT_MS = 120_000;
const POLL_INTERVAL_MS = 10;
/** How long the load runs before the leader fails, and again before it is restored. */
const STEADY_STATE_MS = 700;

export async function runFailover(cluster: Cluster, options: FailoverOptions): Promise<Failover> {
  const { rounds, signal, onRound, onStep } = options;
  await untilSettled(cluster, SETTLED_MS, signal);
  const since = Math.max(0, ...(await fetchStatuses(cluster)).map(({ version }) => version ?? 0));
  const load = startLoad(cluster, WORKERS);
  const done: Round[] = [];
  try {
    while (done.length < rounds) {
      done.push(await runRound(cluster, load, options));
      onRound(done.at(-1)!, done.length);
    }
  } finally {
    await load.stop();
  }
  onStep('waiting until all nodes have the same log');
  await untilAgree(cluster, 'latest', { limitMs: CATCH_UP_TIMEOUT_MS, signal });
  onStep(`reading the log back to verify ${load.acknowledged.size} acknowledged events`);
  return { rounds: done, verdict: await verifyLoad(cluster, load, since), timedOut: load.timedOut };
}

async function runRound(
  cluster: Cluster,
  load: Load,
  { mode, target, signal }: FailoverOptions,
): Promise<Round> {
  await untilSettled(cluster, SETTLED_MS, signal);
  await waitForProgress(load, signal);
  const { node: leader, term: before } = await target.untilSettled(cluster, { limitMs: SETTLED_MS, signal });
  const survivors = cluster.nodes.filter((node) => node !== leader);
  const cancelResume = mode === 'pause' ? await resumeOnExit(cluster, leader) : undefined;
  try {
    load.takeGap();
    const begin = performance.now();
    if (mode === 'kill') await killNode(cluster, leader);
    else if (!(await pauseNode(cluster, leader)))
      throw new QedError('unreachable', `cannot pause ${leader.nodeId}`, { hint: 'See qed cluster status.' });
    const next = await until(
      { what: 'a new leader', limitMs: LEADER_MS, everyMs: POLL_INTERVAL_MS, signal },
      async () => {
        const found = await target.findSuccessor(cluster, leader);
        return found && found.term > before ? found : undefined;
      },
    );
    const leaderMs = performance.now() - begin;
    await waitForEach(load, survivors, signal);
    const recoveryMs = performance.now() - begin;
    await waitForProgress(load, signal);
    const stallMs = load.takeGap();
    const { version } = await fetchSnapshot(cluster, survivors[0]!, 'latest');
    const back = performance.now();
    await restore(cluster, leader);
    const catchUp = { limitMs: CATCH_UP_TIMEOUT_MS, signal };
    const digests = await untilAgree(cluster, version, catchUp);
    await target.untilSettled(cluster, catchUp);
    const backMs = performance.now() - back;
    return {
      mode,
      title: target.title,
      leader: leader.nodeId,
      newLeader: next.node.nodeId,
      term: next.term,
      leaderMs,
      stallMs,
      recoveryMs,
      backMs,
      digests,
    };
  } finally {
    await restore(cluster, leader).finally(cancelResume);
  }
}

/** The load moves to any node that works, and would hide one that waits for the failed leader. */
async function waitForEach(load: Load, nodes: readonly ClusterNode[], signal: AbortSignal): Promise<void> {
  const waiting = new Set(nodes);
  for (const node of nodes) void load.appendThrough(node).then((isDone) => isDone && waiting.delete(node));
  await until({ what: 'an append through each running node', limitMs: LEADER_MS, signal }, () =>
    Promise.resolve(waiting.size === 0 ? true : undefined),
  );
}

/** Waits until adds are acknowledged, and a moment longer. */
async function waitForProgress(load: Load, signal: AbortSignal): Promise<void> {
  const { size } = load.acknowledged;
  await until({ what: 'acknowledged adds', limitMs: LEADER_MS, signal }, () =>
    Promise.resolve(load.acknowledged.size > size ? true : undefined),
  );
  await pause(STEADY_STATE_MS);
}

/** Brings the process back if it was killed or paused. */
async function restore(cluster: Cluster, runner: Runner): Promise<void> {
  const { state } = inspectProcess(cluster, runner);
  if (state === 'paused') await resumeNode(cluster, runner);
  if (state === 'stopped') await startRunner(cluster, runner);
}
