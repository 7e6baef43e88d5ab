// One of three real nodes is killed while a program adds events. Nothing acknowledged is lost, the
// events themselves included, and nothing is in the log twice.
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { z } from 'zod';
import { createClient, type Client } from '../../src/client/client.ts';
import { nodeTransport } from '../../src/client/transport/transport-node.ts';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { versionsByDigest } from '../../testutils/fixtures/versions-by-digest.ts';
import { qedProcesses, waitForResponse, type RunningProcess } from '../../testutils/e2e/harness/processes.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const ADDS = 160;
const SEEN = 8;
const WORKERS = 16;

const processes = qedProcesses();
afterEach(() => processes.killAll());

interface StartedNode {
  readonly nodeId: string;
  readonly url: string;
  readonly process: RunningProcess;
}

async function startNode(path: string, nodeId: string, more: string): Promise<StartedNode> {
  const url = `http://127.0.0.1:${await freePort()}`;
  const addresses = `--http-addr ${url.slice('http://'.length)} --gossip-addr off ${more}`;
  const keys = `-y ${join(path, 'log.pem')} --origin example.org/log -k my-key`;
  const process = processes.start(
    `start -p ${join(path, nodeId)} --node-id ${nodeId} ${addresses} ${keys} -l warn`,
  );
  return { nodeId, url, process };
}

const hasThree = (json: unknown): boolean =>
  typeof json === 'object' &&
  json !== null &&
  'shards' in json &&
  Object.keys(json.shards ?? {}).length === 3;

const members = z.object({ members: z.array(z.looseObject({ isVoter: z.boolean() })) });

async function votersAt(management: string): Promise<number> {
  const response = await fetch(`http://${management}/members`, { headers: { 'api-key': 'my-key' } });
  return members.parse(await response.json()).members.filter(({ isVoter }) => isVoter).length;
}

async function startCluster(path: string): Promise<StartedNode[]> {
  createKeyFiles(join(path, 'log.pem'), { name: 'example.org/log', type: LOG_KEY });
  const management = `127.0.0.1:${await freePort()}`;
  const nodes = [
    await startNode(path, 'node0', `--mgmt-addr ${management}`),
    await startNode(path, 'node1', `--mgmt-addr 127.0.0.1:0 --join-addr ${management}`),
    await startNode(path, 'node2', `--mgmt-addr 127.0.0.1:0 --join-addr ${management}`),
  ];
  for (const { url } of nodes) {
    await waitForResponse(`${url}/info/shards`, hasThree);
    await waitForResponse(`${url}/healthcheck`);
  }
  await until('all nodes are voters', async () => (await votersAt(management)) === nodes.length);
  return nodes;
}

/**
 * Adds events from several workers, and calls `half` in the middle. Returns the version of each
 * event.
 */
async function addAll(client: Client, half: () => Promise<void>): Promise<Map<string, number>> {
  const reported = new Map<string, number>();
  let next = 0;
  async function work(): Promise<void> {
    for (let at = next++; at < ADDS; at = next++) {
      if (at === ADDS / 2) void half();
      reported.set(`event ${at}`, (await client.add(`event ${at}`)).version);
    }
  }
  await Promise.all(Array.from({ length: WORKERS }, work));
  return reported;
}

it('neither loses nor duplicates events when the leader is killed in the middle of the appends', () =>
  processes.withDirectory(async (path) => {
    const nodes = await startCluster(path);
    const road = nodeTransport();
    // The client knows only the node that will be killed.
    const client = createClient({
      endpoints: [nodes[0]!.url],
      apiKey: 'my-key',
      primitives: NATIVE,
      transport: road.transport,
      trust: (await createClient({ endpoints: [nodes[0]!.url], trust: 'none' }).info()).vkey,
      timeoutMs: 60_000,
      sendPayloads: true,
    });
    // A linearizable read from any node sees what another node has acknowledged.
    for (let at = 0; at < SEEN; at++) {
      const { version } = await client.add(`seen ${at}`);
      for (const { url } of nodes) {
        const response = await fetch(`${url}/events/${version}`, {
          headers: { 'api-key': 'my-key' },
        });
        expect([at, url, response.status]).toEqual([at, url, 200]);
      }
    }
    const reported = await addAll(client, () => nodes[0]!.process.kill('SIGKILL'));
    expect(reported.size).toBe(ADDS);
    expect(nodes[0]!.process.isRunning()).toBe(false);

    for (const { url } of nodes.slice(1)) {
      const latest = await createClient({ endpoints: [url], trust: 'none' }).snapshot();
      const locations = await versionsByDigest(url, latest.snapshot.version + 1);
      expect(locations.size).toBe(SEEN + ADDS);
      for (const [event, version] of reported) {
        expect([event, locations.get(createHash('sha256').update(event).digest('hex'))]).toEqual([
          event,
          [version],
        ]);
      }
    }
    for (const at of [0, ADDS / 2, ADDS - 1]) {
      const event = `event ${at}`;
      expect(await client.membership({ payload: event })).toMatchObject({
        verified: true,
        version: reported.get(event),
      });
    }
    await road.close();
    // The last node has all events by itself. Without a quorum, it serves only stale reads.
    await nodes[1]!.process.kill('SIGKILL');
    for (const [event, version] of reported) {
      const response = await fetch(`${nodes[2]!.url}/events/${version}?stale=true`, {
        headers: { 'api-key': 'my-key' },
      });
      expect(await response.json()).toMatchObject({ entries: [{ version, event }] });
    }
  }));
