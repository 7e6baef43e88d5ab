// Clock faults. Each node preloads a script that adds the offset in a file to `Date.now`.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { urlOf, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { killNode, startNode } from '../../../cmd/cluster/local/processes.ts';
import { writeFileAtomicSync } from '../../../src/core/base/atomic-file.ts';
import type { Round } from './context.ts';

const DAY_MS = 86_400_000;
/** Shorter than every jump, so that a node that trusts its clock deletes all payloads. */
export const LIFETIME_MS = 10 * DAY_MS;
/** Several rounds of expiry and archiving. */
const WRONG_MS = 3_000;

const PRELOAD = `
const [realNow, args] = [Date.now, process.argv.join(' ')];
const nodeId = /--node-id[ =](\\S+)/.exec(args)?.[1];
let offset;
function read() {
  offset = JSON.parse(require('node:fs').readFileSync(__dirname + '/clocks.json', 'utf8'))[nodeId] ?? 0;
}
read();
setInterval(read, 100).unref();
Date.now = () => realNow() + offset;
`;

/** Returns the environment variable for the nodes. Call `setClocks` before they start. */
export function installClock(directory: string): string {
  writeFileSync(join(directory, 'clock.cjs'), PRELOAD);
  return `NODE_OPTIONS=--require=${join(directory, 'clock.cjs')}`;
}

export function setClocks(directory: string, nodes: readonly ClusterNode[], offsetMs: number): void {
  const offsets = Object.fromEntries(nodes.map(({ nodeId }) => [nodeId, offsetMs]));
  writeFileAtomicSync(join(directory, 'clocks.json'), JSON.stringify(offsets));
}

/** The workload rejects a misdated receipt, and the final checks a deleted payload. */
export async function jumpClock({ cluster, leader, load, round }: Round): Promise<string> {
  const variants = [
    { what: 'all nodes', nodes: cluster.nodes, days: 365, restarts: false },
    { what: 'the leader', nodes: [leader], days: 20, restarts: false },
    { what: 'the killed leader', nodes: [leader], days: 365, restarts: true },
  ];
  const { what, nodes, days, restarts } = variants[round % variants.length]!;
  if (restarts) await killNode(cluster, leader);
  setClocks(cluster.directory, nodes, days * DAY_MS);
  if (restarts) await startNode(cluster, leader);
  for (const node of nodes) await untilAlert(node, 1);
  await load.expectAppend(cluster.nodes.find((node) => node !== leader)!);
  await sleep(WRONG_MS);
  setClocks(cluster.directory, [], 0);
  for (const node of nodes) await untilAlert(node, 0);
  return `set the clock of ${what} ${days} days ahead, and back`;
}

async function untilAlert(node: ClusterNode, value: 0 | 1): Promise<void> {
  const line = `qed_clock_unconfirmed ${value}`;
  await until({ what: `${node.nodeId} reports ${line}`, limitMs: 30_000, everyMs: 200 }, async () => {
    const response = await fetch(`${urlOf(node, 'metrics')}/metrics`).catch(() => undefined);
    return (await response?.text())?.split('\n').includes(line) ? true : undefined;
  });
}
