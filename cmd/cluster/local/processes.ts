// Manages detached node processes. A process is signalled only after pid-files.ts has confirmed its
// identity.
import { once } from 'node:events';
import { spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync, rmSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { httpRequest } from '../../../src/core/base/http/http-client.ts';
import { QedError, reasonOf } from '../../../src/core/base/errors.ts';
import {
  addressOf,
  dataPath,
  logKeyPath,
  logPath,
  openCluster,
  PARTS,
  pidPath,
  tracePath,
  urlOf,
  type Cluster,
  type ClusterNode,
  type EtcdMember,
  type ManagedProcess,
} from './layout.ts';
import { findProcess, writePidFile } from './pid-files.ts';
import { pollUntil } from '../../../src/core/base/sleep.ts';

export type ProcessState = 'running' | 'paused' | 'stopped';

export interface NodeProcess {
  readonly state: ProcessState;
  readonly pid: number | undefined;
  /** True if the pid file refers to a process that has exited. */
  readonly isStale: boolean;
}

/** Long, because reading a large log after a crash takes minutes. */
const START_S = 600;
const STOP_MS = 40_000;
const SIGNAL_MS = 5_000;
const POLL_INTERVAL_MS = 20;
const TAIL_LINES = 5;

export function inspectProcess(cluster: Cluster, node: ManagedProcess): NodeProcess {
  const path = pidPath(cluster, node);
  const found = findProcess(path);
  if (found) return { state: found.isPaused ? 'paused' : 'running', pid: found.pid, isStale: false };
  return { state: 'stopped', pid: undefined, isStale: existsSync(path) };
}

/**
 * The URL and API key of the running node that `endpoint` names, if the cluster in `directory` has
 * one. The URL is the node's own, because another process could serve `localhost` over IPv6.
 */
export function findLocalNode(
  directory: string,
  endpoint: string,
): { readonly url: string; readonly apiKey: string } | undefined {
  let cluster: Cluster;
  try {
    cluster = openCluster(directory);
  } catch {
    return undefined;
  }
  const url = new URL(endpoint);
  if (url.hostname === 'localhost') url.hostname = '127.0.0.1';
  const node = cluster.nodes.find((one) => `${urlOf(one)}/` === url.href);
  if (!node || inspectProcess(cluster, node).state === 'stopped') return undefined;
  return { url: urlOf(node), apiKey: cluster.apiKey };
}

/** Resolves once the node responds. If it exits, the error includes the tail of its log. */
export async function startNode(cluster: Cluster, node: ClusterNode): Promise<void> {
  const program = [...cluster.launcher(node), 'start', ...nodeFlags(cluster, node)];
  await launch(cluster, node, program, () => isResponding(`${urlOf(node)}/info`));
}

/** Spawns a process and waits until it is ready. */
export async function launch(
  cluster: Cluster,
  node: ManagedProcess,
  [program = '', ...args]: readonly string[],
  isReady: () => Promise<boolean>,
): Promise<void> {
  const path = pidPath(cluster, node);
  const before = inspectProcess(cluster, node);
  if (before.state !== 'stopped')
    throw new QedError('store-locked', `${node.nodeId} is already running as process ${before.pid ?? 0}`);
  const log = openSync(logPath(cluster, node), 'a', 0o600);
  const child = spawn(program, args, {
    cwd: cluster.directory,
    detached: true,
    env: nodeEnvironment(cluster),
    stdio: ['ignore', log, log],
  });
  closeSync(log);
  if (child.pid !== undefined) writePidFile(path, child.pid, 'w');
  await once(child, 'spawn').catch((cause: unknown) => {
    throw new QedError('unreachable', `${node.nodeId} cannot be started: ${reasonOf(cause)}`, { cause });
  });
  child.unref();
  await waitUntilReady(cluster, node, isReady);
}

function nodeFlags(cluster: Cluster, node: ClusterNode): string[] {
  const { origin, directory, nodes, isFounded, etcd } = cluster;
  const others = nodes.filter(({ nodeId }) => nodeId !== node.nodeId);
  const join = others.map((one) => addressOf(one, 'mgmt')).join(',');
  const gossip = others.map((one) => addressOf(one, 'gossip')).join(',');
  const bootstraps = node.nodeId === nodes[0]?.nodeId && !isFounded;
  return [
    ...['--path', dataPath(cluster, node), '--private-key', logKeyPath(directory), '--origin', origin],
    ...['--node-id', node.nodeId, '--drills'],
    ...PARTS.flatMap((part) => [`--${part}-addr`, addressOf(node, part)]),
    ...(bootstraps || join === '' ? [] : ['--join-addr', join]),
    ...(gossip === '' ? [] : ['--gossip-join-addr', gossip]),
    ...(etcd.length === 0
      ? ['--trace', tracePath(cluster, node)]
      : ['--engine', 'etcd', '--etcd-allow-http', '--etcd-endpoints', endpointsOf(cluster, node)]),
  ];
}

/** Rotates the list so that each node prefers a different etcd member. */
function endpointsOf({ etcd, nodes }: Cluster, { nodeId }: ClusterNode): string {
  const at = nodes.findIndex((node) => node.nodeId === nodeId) % etcd.length;
  return [...etcd.slice(at), ...etcd.slice(0, at)].map(clientUrl).join(',');
}

export const clientUrl = ({ host, ports }: EtcdMember): string => `http://${host}:${ports.client}`;

/**
 * The QED_* variables of this command are not meant for the nodes. The API key is passed as a
 * variable because other users can see the flags of a process.
 */
function nodeEnvironment({ apiKey }: Cluster): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(([name]) => !name.startsWith('QED_'));
  return { ...Object.fromEntries(own), QED_API_KEY: apiKey };
}

async function waitUntilReady(
  cluster: Cluster,
  node: ManagedProcess,
  isReady: () => Promise<boolean>,
): Promise<void> {
  const deadline = performance.now() + START_S * 1000;
  while (!(await isReady())) {
    if (inspectProcess(cluster, node).state === 'stopped') {
      rmSync(pidPath(cluster, node), { force: true });
      const why = logTail(logPath(cluster, node));
      throw new QedError('unreachable', `${node.nodeId} exited: ${why}`, {
        hint: `See ${logPath(cluster, node)}.`,
      });
    }
    if (performance.now() >= deadline)
      throw new QedError('unreachable', `${node.nodeId} did not respond within ${START_S} s`, {
        hint: `It is still running; see ${logPath(cluster, node)}.`,
      });
    await pause(POLL_INTERVAL_MS);
  }
}

export async function isResponding(url: string): Promise<boolean> {
  const response = await httpRequest(url, { timeoutMs: 2_000 }).catch(() => undefined);
  return response !== undefined && response.status < 300;
}

/** The tail of the log, starting at the fatal error if there is one. */
function logTail(path: string): string {
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n').slice(-TAIL_LINES);
  const why = lines.findLastIndex((line) => line.startsWith('qed: '));
  return lines
    .slice(Math.max(why, 0))
    .join('\n     ')
    .replace(/^qed: /, '');
}

/** Returns false if the node does not run. */
function signalNode(cluster: Cluster, node: ManagedProcess, signal: NodeJS.Signals): boolean {
  const found = findProcess(pidPath(cluster, node));
  if (!found) return false;
  try {
    return process.kill(found.pid, signal);
  } catch {
    return false;
  }
}

export type StopResult = 'stopped' | 'killed' | 'was not running';

/** Stops the node, and kills it if it does not end in time. */
export async function stopNode(
  cluster: Cluster,
  node: ManagedProcess,
  stopMs = STOP_MS,
): Promise<StopResult> {
  // A paused process handles SIGTERM only after SIGCONT.
  const ran = signalNode(cluster, node, 'SIGTERM') && signalNode(cluster, node, 'SIGCONT');
  let ending: StopResult = ran ? 'stopped' : 'was not running';
  if (!(await untilState(cluster, node, 'stopped', stopMs))) {
    ending = 'killed';
    await killNode(cluster, node);
  }
  rmSync(pidPath(cluster, node), { force: true });
  return ending;
}

export async function killNode(cluster: Cluster, node: ManagedProcess): Promise<void> {
  signalNode(cluster, node, 'SIGKILL');
  if (!(await untilState(cluster, node, 'stopped', STOP_MS)))
    throw new QedError('unreachable', `${node.nodeId} did not exit after SIGKILL`, {
      hint: 'Check for a hung disk or network file system.',
    });
  rmSync(pidPath(cluster, node), { force: true });
}

/** Returns false when the node does not run. It waits until all threads have stopped. */
export async function pauseNode(cluster: Cluster, node: ManagedProcess): Promise<boolean> {
  return signalNode(cluster, node, 'SIGSTOP') && (await untilState(cluster, node, 'paused', SIGNAL_MS));
}

/**
 * Resumes the node when this process ends, even by SIGKILL, unless the returned function is called
 * first. A shell waits for the end of a pipe that only this process holds open.
 */
export async function resumeOnExit(cluster: Cluster, node: ManagedProcess): Promise<() => void> {
  const { pid } = inspectProcess(cluster, node);
  if (pid === undefined) throw new QedError('unreachable', `${node.nodeId} is not running`);
  const shell = spawn('/bin/sh', ['-c', `read line || kill -CONT ${pid}`], {
    // Ctrl-C must not reach it.
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  await once(shell, 'spawn');
  return () => void shell.kill();
}

export async function resumeNode(cluster: Cluster, node: ManagedProcess): Promise<boolean> {
  return signalNode(cluster, node, 'SIGCONT') && (await untilState(cluster, node, 'running', SIGNAL_MS));
}

function untilState(
  cluster: Cluster,
  node: ManagedProcess,
  wanted: ProcessState,
  limitMs: number,
): Promise<boolean> {
  return pollUntil(() => inspectProcess(cluster, node).state === wanted, limitMs, POLL_INTERVAL_MS);
}
