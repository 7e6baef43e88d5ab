// During an upgrade, nodes and agents of the earlier build and of this one must hear each other in
// gossip, although their versions of libp2p differ. Agents also poll the log over HTTP, which would
// hide a failure, so these tests count only what has arrived by gossip.
import { type Cluster, type ClusterNode } from '../../cmd/cluster/local/layout.ts';
import { fetchJson, untilSettled } from '../../cmd/cluster/local/node-status.ts';
import { startNode, stopNode } from '../../cmd/cluster/local/processes.ts';
import { startPublisher } from '../../cmd/cluster/local/publisher.ts';
import { agentsReport } from '../../src/server/api/status/agents.ts';
import { clientOf } from '../chaos/faults/requests.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { until } from '../fixtures/wait-until.ts';
import { withCluster } from './harness/cluster.ts';
import { earlierBuildMissing, earlierProgram } from './harness/earlier-build.ts';
import { programPath } from './harness/programs.ts';

const LIMIT_MS = 120_000;
const SNAPSHOTS = 10;
const FROM_GOSSIP = 'qed_agent_snapshots_total{from="gossip"}';
const FROM_LOG = 'qed_agent_snapshots_total{from="log"}';
const ACCEPTED = 'qed_gossip_messages_total{end="accepted"}';
const REJECTED = 'qed_gossip_messages_total{end="rejected"}';

const currentProgram = (): Promise<string> => Promise.resolve(programPath('qed'));

const withProgram = (cluster: Cluster, program: string): Cluster => ({
  ...cluster,
  launcher: () => [process.execPath, program],
});

/** The value of a series of the process, or undefined if the process has no such series. */
async function metricOf(
  { host, ports }: ClusterNode | Cluster['publisher'],
  series: string,
): Promise<number | undefined> {
  const text = await (await fetch(`http://${host}:${ports.metrics}/metrics`)).text();
  const line = text.split('\n').find((one) => one.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length));
}

describe.each([
  ['an earlier node and a current agent', earlierProgram, currentProgram],
  ['a current node and an earlier agent', currentProgram, earlierProgram],
])('%s', (_, nodeProgram, agentProgram) => {
  async function expectToHear(cluster: Cluster, node: ClusterNode): Promise<void> {
    const { publisher } = cluster;
    await startPublisher(withProgram(cluster, await agentProgram()));
    const client = clientOf(cluster, [node]);
    const countOf = async (series: string) => (await metricOf(publisher, series)) ?? 0;
    const stored = async () => (await countOf(FROM_GOSSIP)) + (await countOf(FROM_LOG));
    // One event per snapshot, because the agent fills any gap in the versions from the log.
    await until('the agent gets snapshots by gossip', async () => {
      const before = await stored();
      await client.add(`event ${crypto.randomUUID()}`);
      await until('the agent stores the snapshot', async () => (await stored()) > before);
      return (await countOf(FROM_GOSSIP)) >= SNAPSHOTS;
    });
    // A node knows an agent only from the agent's announcements in gossip.
    await until('the node hears the agent', async () => {
      const { agents } = await fetchJson(cluster, node, 'mgmt', '/alerts', agentsReport, LIMIT_MS);
      return agents?.some(({ role }) => role === 'publisher') === true;
    });
    for (const member of [node, publisher]) expect(await metricOf(member, REJECTED)).toBe(0);
  }
  itUnless(earlierBuildMissing)(
    'hear each other',
    async () => withCluster(1, expectToHear, 0, [await nodeProgram()]),
    2 * LIMIT_MS,
  );
});

async function expectNodesToHear(cluster: Cluster, leader: ClusterNode): Promise<void> {
  const upgraded = cluster.nodes.find((node) => node !== leader)!;
  await stopNode(cluster, upgraded);
  await startNode(withProgram(cluster, programPath('qed')), upgraded);
  await untilSettled(cluster, LIMIT_MS);
  // Each node has only the other as a peer, so only the other can have sent a message.
  await Promise.all(
    cluster.nodes.map(async (node) => {
      const before = (await metricOf(node, ACCEPTED))!;
      await until(`${node.nodeId} accepts a message`, async () => (await metricOf(node, ACCEPTED))! > before);
    }),
  );
  for (const node of cluster.nodes) expect(await metricOf(node, REJECTED)).toBe(0);
}

itUnless(earlierBuildMissing)(
  'an earlier node and a current node hear each other',
  async () => withCluster(2, expectNodesToHear, 0, [await earlierProgram()]),
  2 * LIMIT_MS,
);
