// qed cluster delay: injects latency between nodes, and between etcd members. The nodes and the
// proxy apply it, so no privileges are needed.
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { writeFileAtomicSync } from '../../../src/core/base/atomic-file.ts';
import { usage } from '../../../src/core/base/errors.ts';
import { setProxyDelay } from './etcd-proxy.ts';
import { delayPath, type Cluster, type ClusterNode } from './layout.ts';
import { inspectProcess } from './processes.ts';
import { sendAdminCommand } from './node-status.ts';

const DELAY_MAX_MS = 10_000;

/** Reads `50ms`, `0.2s` or a bare number of milliseconds. */
export function parseDelay(text: string): number {
  const match = /^(\d{1,6}(?:\.\d{1,3})?)(ms|s)?$/.exec(text);
  const ms = Number(match?.[1]) * (match?.[2] === 's' ? 1000 : 1);
  if (match !== null && ms > 0 && ms <= DELAY_MAX_MS) return ms;
  throw usage(
    `${JSON.stringify(text.slice(0, 40))} is not a valid delay: use a value such as 50ms or 0.2s; at most ${DELAY_MAX_MS / 1000} s`,
  );
}

/** Delays all peer messages in both directions. Returns the nodes and etcd members affected. */
export async function setDelay(cluster: Cluster, delayMs: number): Promise<string[]> {
  const { nodes, etcd, proxy } = cluster;
  writeFileAtomicSync(delayPath(cluster), String(delayMs));
  const running = nodes.filter((node) => inspectProcess(cluster, node).state === 'running');
  await Promise.all(running.map((node) => applyDelay(cluster, node)));
  const isProxied = proxy !== undefined && inspectProcess(cluster, proxy).state === 'running';
  if (isProxied) await setProxyDelay(cluster, proxy, delayMs);
  return [...running, ...(isProxied ? etcd : [])].map(({ nodeId }) => nodeId);
}

/** A node holds its delay only in memory, and applies it to the members that it knows. */
export async function applyDelay(cluster: Cluster, node: ClusterNode): Promise<void> {
  if (!existsSync(delayPath(cluster))) return;
  const delayMs = Number(readFileSync(delayPath(cluster), 'utf8'));
  await sendAdminCommand(cluster, node, '/drills/delay', { delayMs });
}

/** A cluster that is started as a whole has no delay. */
export function forgetDelay(cluster: Cluster): void {
  rmSync(delayPath(cluster), { force: true });
}
