// qed cluster failover: repeatedly fails the leader under load and verifies that the cluster
// recovers without data loss.
import { setTimeout as pause } from 'node:timers/promises';
import { type ClusterNode, type Cluster } from './layout.ts';
import { verifyLoad, type Verdict } from './verify-load.ts';
import { startLoad, type Load } from './load.ts';
import { killNode, inspectProcess, pauseNode, resumeNode, startNode } from './processes.ts';
import {
  findLeader,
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
  readonly leader: string;
  readonly newLeader: string;
  readonly term: number;
  /** Time until another node reports itself as leader. */
  readonly leaderMs: number;
  /** The longest time without an acknowledgment. */
  readonly stallMs: number;
  /** Time from restoring the old leader until it reaches the version that was then current. */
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
  const { mode, rounds, signal, onRound, onStep } = options;
  await untilSettled(cluster, SETTLED_MS, signal);
  const since = Math.max(0, ...(await fetchStatuses(cluster)).map(({ version }) => version ?? 0));
  const load = startLoad(cluster, WORKERS);
  const done: Round[] = [];
  try {
    while (done.length < rounds) {
      done.push(await runRound(cluster, load, mode, signal));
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
  mode: FailureMode,
  signal: AbortSignal,
): Promise<Round> {
  const { node: leader, term: before } = await untilSettled(cluster, SETTLED_MS, signal);
  await waitForProgress(load, signal);
  load.takeGap();
  const begin = performance.now();
  await (mode === 'pause' ? pauseNode : killNode)(cluster, leader);
  try {
    const others = cluster.nodes.filter((node) => node !== leader);
    const next = await until(
      { what: 'a new leader', limitMs: LEADER_MS, everyMs: POLL_INTERVAL_MS, signal },
      async () => {
        const found = await findLeader(cluster, others);
        return found && found.term > before ? found : undefined;
      },
    );
    const leaderMs = performance.now() - begin;
    await waitForProgress(load, signal);
    const stallMs = load.takeGap();
    const { version } = await fetchSnapshot(cluster, next.node, 'latest');
    const back = performance.now();
    await restoreNode(cluster, leader);
    const digests = await untilAgree(cluster, version, { limitMs: CATCH_UP_TIMEOUT_MS, signal });
    const backMs = performance.now() - back;
    return {
      mode,
      leader: leader.nodeId,
      newLeader: next.node.nodeId,
      term: next.term,
      leaderMs,
      stallMs,
      backMs,
      digests,
    };
  } finally {
    await restoreNode(cluster, leader);
  }
}

/** Waits until adds are acknowledged, and a moment longer. */
async function waitForProgress(load: Load, signal: AbortSignal): Promise<void> {
  const { size } = load.acknowledged;
  await until({ what: 'acknowledged adds', limitMs: LEADER_MS, signal }, () =>
    Promise.resolve(load.acknowledged.size > size ? true : undefined),
  );
  await pause(STEADY_STATE_MS);
}

/** Brings the node back if it was killed or paused. */
async function restoreNode(cluster: Cluster, node: ClusterNode): Promise<void> {
  const { state } = inspectProcess(cluster, node);
  if (state === 'paused') await resumeNode(cluster, node);
  if (state === 'stopped') await startNode(cluster, node);
}
