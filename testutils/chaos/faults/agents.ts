// A snapshot store and the three agents, which watch the cluster through all faults. The cluster is
// honest, so no agent may ever allege tampering, and no alert may remain once it has healed.
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import {
  addressOf,
  dataPath,
  urlOf,
  type Cluster,
  type ClusterNode,
  type Program,
} from '../../../cmd/cluster/local/layout.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { isResponding, launch, stopNode } from '../../../cmd/cluster/local/processes.ts';
import { freePort } from '../../fixtures/temp.ts';
import { request, tryRequest } from './requests.ts';

const ROLES = ['publisher', 'auditor', 'monitor'] as const;
export type Role = (typeof ROLES)[number];

/** Has the shape of a node, so that the same functions can stop and kill it. */
interface Watcher extends ClusterNode {
  readonly start: () => Promise<void>;
}

export interface Agents extends Readonly<Record<Role | 'store', Watcher>> {
  readonly start: () => Promise<void>;
  readonly stop: () => Promise<void>;
}

/** Longer than the 30 seconds after which an agent requires a snapshot to be in the store. */
const OVERDUE_MS = 35_000;
/** Includes the longest backoff of an agent, and the auditor's replay on a busy machine. */
const QUIET = { limitMs: 120_000, everyMs: 1_000 };
/** The kinds of alert which say that the log or the store has misbehaved. */
const ALLEGATIONS = ['tampering', 'inconsistent'];

const agentStatus = z.looseObject({
  health: z.string(),
  unmet: z.array(z.looseObject({ check: z.string() })),
  verified: z.looseObject({ version: z.int().nullable() }),
  alerts: z.looseObject({ open: z.record(z.string(), z.int()), waiting: z.int() }),
  wrong: z.array(z.string()).default([]),
});
const storedAlerts = z.array(
  z.looseObject({
    alert: z.looseObject({
      kind: z.string(),
      message: z.string(),
      agent: z.looseObject({ role: z.string() }),
    }),
  }),
);

/** `gossipHost` is the address at which the nodes reach this process. */
export async function createAgents(cluster: Cluster, program: Program, gossipHost: string): Promise<Agents> {
  async function watcher(nodeId: string, argsOf: (own: ClusterNode) => readonly string[]): Promise<Watcher> {
    const [port, metrics] = [await freePort(), await freePort()];
    const own = {
      nodeId,
      host: '127.0.0.1',
      ports: { http: port, mgmt: port, raft: port, gossip: port, metrics },
    };
    const command = [
      ...program,
      ...argsOf(own),
      '--trust',
      cluster.vkey,
      '--metrics-addr',
      addressOf(own, 'metrics'),
    ];
    const isUp = () => isResponding(`${urlOf(own, 'metrics')}/metrics`);
    return { ...own, start: () => launch(cluster, own, command, isUp) };
  }
  const store = await watcher('store', (own) => [
    ...['store', '--path', dataPath(cluster, own), '--http-addr', addressOf(own, 'http')],
  ]);
  const agent = (role: Role) =>
    watcher(role, (own) => [
      ...[
        'agent',
        role,
        '--state-dir',
        dataPath(cluster, own),
        '--bind',
        `${gossipHost}:${own.ports.gossip}`,
      ],
      ...['--qedUrls', cluster.nodes.map((node) => urlOf(node)).join(',')],
      ...[role === 'publisher' ? '--endpoints' : '--pubUrls', urlOf(store), '--alertsUrls', urlOf(store)],
    ]);
  const agents = {
    publisher: await agent('publisher'),
    auditor: await agent('auditor'),
    monitor: await agent('monitor'),
  };
  return {
    ...agents,
    store,
    async start() {
      await store.start();
      await Promise.all(ROLES.map((role) => agents[role].start()));
    },
    async stop() {
      await Promise.all(ROLES.map((role) => stopNode(cluster, agents[role])));
      await stopNode(cluster, store);
    },
  };
}

/** What keeps an agent from being ready, without alerts, and at this version of the log. */
async function troubleOf(cluster: Cluster, agent: Watcher, version: number): Promise<string[]> {
  const status = agentStatus.safeParse(await tryRequest(cluster, `${urlOf(agent, 'metrics')}/status`)).data;
  if (!status) return [`the ${agent.nodeId} has no status`];
  const { health, unmet, verified, alerts, wrong } = status;
  const open = Object.keys(alerts.open).filter((kind) => alerts.open[kind]! > 0);
  return [
    health !== 'ready' && `is ${health}; unmet checks: ${unmet.map(({ check }) => check).join(', ')}`,
    open.length > 0 && `has open alerts (${open.join(', ')}): ${wrong.join('; ')}`,
    alerts.waiting > 0 && `has not delivered ${alerts.waiting} alerts`,
    (verified.version ?? -1) < version && `has verified only up to version ${verified.version} of ${version}`,
  ].flatMap((text) => (text ? `the ${agent.nodeId} ${text}` : []));
}

/**
 * Waits until all agents have verified the log up to `version`, and have no alert. Returns the
 * problems that remain, and every allegation of the run. `healedAt` is from `performance.now`.
 */
export async function checkAgents(
  { cluster, agents, report }: { cluster: Cluster; agents: Agents; report: (line: string) => void },
  version: number,
  healedAt: number,
): Promise<string[]> {
  await sleep(Math.max(0, healedAt + OVERDUE_MS - performance.now()));
  let trouble: string[] = [];
  await until({ what: 'the agents have no alert', ...QUIET }, async () => {
    trouble = (await Promise.all(ROLES.map((role) => troubleOf(cluster, agents[role], version)))).flat();
    return trouble.length === 0 ? true : undefined;
  }).catch((error: unknown) => {
    if (trouble.length === 0) throw error;
  });
  // The store also has the alerts of the runs before a restart.
  const raised = storedAlerts.parse(await request(cluster, `${urlOf(agents.store)}/alert`));
  const alleged = raised.map(({ alert }) => alert).filter(({ kind }) => ALLEGATIONS.includes(kind));
  report(`the agents raised ${raised.length} alerts, of which ${alleged.length} allege misbehaviour`);
  return [
    ...trouble,
    ...alleged.map(({ agent, kind, message }) => `the ${agent.role} alleged ${kind}: ${message}`),
  ];
}
