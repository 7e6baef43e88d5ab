// Crashes, and random faults under load, with the real transport and timers.
import {
  append,
  crashNode,
  heal,
  isolate,
  leaderOf,
  others,
  startCluster,
  startNode,
  stopAll,
  TICK_MS,
  toBytes,
  until,
  waitForLeader,
  type TestNode,
} from '../../../../testutils/fixtures/engine-cluster.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { type EmbeddedEngineOptions } from './cluster.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';

describe('three-node cluster', () => {
  it('preserves acknowledged records after a cluster-wide power failure', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = await waitForLeader(nodes);
    const sent = Array.from({ length: 40 }, (_, at) => `r${at}`);
    await Promise.all(sent.map((text) => append(leader, text)));
    const random = seededRandom(4);
    await Promise.all(nodes.map((node) => crashNode(node, random)));
    await Promise.all(nodes.map((node) => startNode(node)));
    await append(await waitForLeader(nodes), 'end');
    await until(() => nodes.every(({ records }) => records.at(-1) === 'end'));
    for (const { records } of nodes) expect(records).toEqual([...sent, 'end']);
    await stopAll(nodes);
  });
});

describe('a record', () => {
  it('commits across an election from any node', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    await crashNode(leader, seededRandom(1));
    const rest = others(nodes, leader);
    await Promise.all(rest.map((node) => append(node, node.nodeId)));
    await until(() => rest.every(({ records }) => records.length === 2));
    await stopAll(rest);
  });
});

describe('under faults', () => {
  // Each client waits for its previous record to commit, so the log must preserve that order.
  // Retries go to any node.
  it.each(seedList(2))('preserves committed records and their order (seed %i)', async (seed) => {
    const random = seededRandom(seed);
    const more = { tail: { records: 20, bytes: 1e6 }, segmentBytes: 4000 };
    const nodes = await startCluster(['a', 'b', 'c'], more);
    const seen: string[] = [];
    let isOver = false;

    async function client(name: string): Promise<void> {
      for (let at = 0; !isOver; at++) {
        const text = `${name}${at}`;
        while (!nodes.some(({ records }) => records.includes(text))) {
          random.pick(nodes).engine?.submit(toBytes(text));
          await new Promise((resolve) => setTimeout(resolve, 2 * TICK_MS));
        }
        seen.push(text);
      }
    }

    const clients = Promise.all(['x', 'y', 'z'].map(client));
    for (let round = 0; round < 6; round++) {
      const count = seen.length;
      await disturb(nodes, random, more);
      await until(() => seen.length > count + 12, 'progress');
      for (const { engine, position } of nodes) await engine?.compact(position).catch(() => undefined);
    }
    isOver = true;
    heal(nodes);
    await clients;
    await append(await waitForLeader(nodes), 'end');
    await until(() => nodes.every(({ records }) => records.includes('end')));
    const { records } = nodes[0]!;
    for (const node of nodes) expect(node.records).toEqual(records);
    expect([...records].sort()).toEqual([...seen, 'end'].sort());
    for (const name of ['x', 'y', 'z']) {
      const own = records.filter((text) => text.startsWith(name)).map((text) => Number(text.slice(1)));
      expect(own).toEqual([...own.keys()]);
    }
    await stopAll(nodes);
  });

  async function disturb(
    nodes: readonly TestNode[],
    random: Random,
    more: Partial<EmbeddedEngineOptions>,
  ): Promise<void> {
    heal(nodes);
    const node = random.chance(0.6) ? (leaderOf(nodes) ?? random.pick(nodes)) : random.pick(nodes);
    const kind = random.below(5);
    if (kind === 0) {
      await crashNode(node, random);
      await startNode(node, 'found', more);
    } else if (kind === 1) isolate(nodes, node);
    else if (kind === 2) isolate(nodes, node, { cutTo: true, cutFrom: false });
    else if (kind === 3) isolate(nodes, node, { cutTo: false, cutFrom: true });
    else await leaderOf(nodes)?.engine?.resign();
  }
});
