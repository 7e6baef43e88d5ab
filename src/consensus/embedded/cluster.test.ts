// Cluster guarantees under joins, crashes, partitions and removals, with real nodes in one process.
import {
  append,
  crashNode,
  createTestNode,
  join,
  leaderOf,
  recordOf,
  startCluster,
  startNode,
  stopNode,
  TICK_MS,
  toBytes,
  until,
  type TestNode,
} from '../../../testutils/fixtures/engine-cluster.ts';
import { createFakeDisk } from '../../../testutils/fakes/fake-disk.ts';
import { seededRandom, type Random } from '../../../testutils/fixtures/random.ts';
import { type EmbeddedEngineOptions } from './cluster.ts';

async function stopAll(nodes: readonly TestNode[]): Promise<void> {
  await Promise.all(nodes.map(stopNode));
}

async function waitForLeader(nodes: readonly TestNode[]): Promise<TestNode> {
  await until(() => leaderOf(nodes) !== undefined, 'a leader');
  return leaderOf(nodes)!;
}

function others(nodes: readonly TestNode[], node: TestNode): TestNode[] {
  return nodes.filter((other) => other !== node);
}

/** Partitions a node in one or both directions. */
function isolate(nodes: readonly TestNode[], node: TestNode, fault = { cutTo: true, cutFrom: true }): void {
  for (const other of others(nodes, node)) node.log?.setFault(other.nodeId, fault);
}

function heal(nodes: readonly TestNode[]): void {
  for (const node of nodes) isolate(nodes, node, { cutTo: false, cutFrom: false });
}

describe('single-node cluster', () => {
  it('becomes leader immediately and persists committed records', async () => {
    const node = await createTestNode('a');
    const log = await startNode(node);
    expect(log.status()).toMatchObject({ isLeader: true, role: 'leader', failure: undefined });
    expect(log.members()).toMatchObject([{ nodeId: 'a', isVoter: true, isLeader: true }]);
    expect(log.leader()?.nodeId).toBe('a');
    await Promise.all(['x', 'y', 'z'].map((text) => append(node, text)));
    expect(await log.readIndex()).toBe(node.position);
    await stopNode(node);
    await startNode(node);
    await append(node, 'w');
    expect(node.records).toEqual(['x', 'y', 'z', 'w']);
    await stopNode(node);
  });

  it('rejects a database ahead of the WAL and the WAL of another node', async () => {
    const [a, b] = [await createTestNode('a'), await createTestNode('b')];
    await startNode(a);
    await append(a, 'x');
    await stopNode(a);
    b.disk = a.disk;
    await expect(startNode(b)).rejects.toMatchObject({ code: 'node-mismatch' });
    a.disk = createFakeDisk();
    await expect(startNode(a)).rejects.toMatchObject({ code: 'store-corrupt' });
  });

  it('fails on a full disk and resumes after reopening', async () => {
    const node = await createTestNode('a');
    const log = await startNode(node);
    await append(node, 'x');
    node.disk.faults = { capacity: 0 };
    const next = log.committed(node.position);
    // Exceeds the preallocated space.
    expect(log.submit(toBytes('y'.repeat(100_000)))).toBe(true);
    await expect(next).rejects.toMatchObject({ code: 'store-full' });
    expect(log.status()).toMatchObject({
      isLeader: false,
      routeId: undefined,
      failure: { code: 'store-full' },
    });
    expect(log.leader()).toBeUndefined();
    expect(log.submit(toBytes('w'))).toBe(false);
    await stopNode(node);
    node.disk.faults = {};
    await startNode(node);
    await append(node, 'v');
    expect(node.records).toEqual(['x', 'v']);
    await stopNode(node);
  });
});

describe('three-node cluster', () => {
  it('replicates, transfers leadership on shutdown and restarts without flags', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const first = leaderOf(nodes)!;
    const records = Array.from({ length: 50 }, (_, at) => `one ${at}`);
    for (const text of records) await append(first, text);
    await until(() => nodes.every((node) => node.records.length === 50));
    const { term } = first.log!.status();
    await stopNode(first);
    const second = await waitForLeader(nodes);
    // The transfer avoids an election timeout.
    expect(second.log!.status().term).toBe(term + 1);
    await append(second, 'two');
    await startNode(first);
    await until(() => nodes.every((node) => node.records.length === 51));
    for (const node of nodes) expect(node.records).toEqual([...records, 'two']);
    await stopAll(nodes);
  });

  it('accepts writes and linearizable reads on any node', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const texts = Array.from({ length: 60 }, (_, at) => `r${at}`);
    await Promise.all(texts.map((text, at) => append(nodes[at % 3]!, text)));
    await until(() => nodes.every(({ records }) => records.length === 60));
    for (const { records } of nodes) expect(records).toEqual(nodes[0]!.records);
    const [node] = others(nodes, leader);
    await append(node!, 'x');
    const { position } = node!;
    const reads = await Promise.all(nodes.map(({ log }) => log!.readIndex()));
    for (const read of reads) expect(read).toBeGreaterThanOrEqual(position);
    await until(() => node!.log!.members().some(({ roundTripMs }) => roundTripMs !== undefined));
    await stopAll(nodes);
  });

  it('serves no writes or reads without a quorum', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    await append(leader, 'before');
    isolate(nodes, leader);
    expect(leader.log!.submit(toBytes('lost'))).toBe(true);
    const reader = new AbortController();
    const read = leader.log!.readIndex(reader.signal);
    const rest = others(nodes, leader);
    await append(await waitForLeader(rest), 'after');
    await until(() => leader.log!.status().routeId === undefined);
    reader.abort();
    await expect(read).rejects.toMatchObject({ code: 'no-leader' });
    expect(leader.log!.submit(toBytes('x'))).toBe(false);
    heal(nodes);
    await until(() => nodes.every(({ records }) => records.includes('after')));
    for (const { records } of nodes) expect(records).toEqual(['before', 'after']);
    await stopAll(nodes);
  });

  it('keeps its leader when a partitioned node reconnects', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const [away] = others(nodes, leader);
    const { term } = leader.log!.status();
    // The node can send but not receive. Without pre-vote, its rising term would depose the leader.
    isolate(nodes, away!, { cutTo: false, cutFrom: true });
    await until(() => away!.log!.status().role === 'candidate');
    for (let at = 0; at < 20; at++) await append(leader, `${at}`);
    heal(nodes);
    await until(() => away!.records.length === 20);
    expect(leader.log!.status()).toMatchObject({ isLeader: true, term });
    await stopAll(nodes);
  });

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

  it('catches up from peers when the required records are compacted', async () => {
    const more = { tail: { records: 5, bytes: 1e6 }, segmentBytes: 2000 };
    const nodes = await startCluster(['a', 'b', 'c'], more);
    const leader = leaderOf(nodes)!;
    const [away, near] = others(nodes, leader);
    await stopNode(away!);
    for (let at = 0; at < 100; at++) await append(leader, `record ${at}`);
    await until(() => near!.records.length === 100);
    for (const { log, position } of [leader, near!]) await log!.compact(position);
    expect(await leader.log!.committed(50)).toHaveProperty('missing');
    await startNode(away!, 'found', more);
    await until(() => away!.records.length === 100);
    expect(away!.records).toEqual(leader.records);
    await append(leader, 'next');
    await until(() => away!.records.at(-1) === 'next');
    await stopAll([away!]);
    await startNode(away!, 'found', more);
    await append(leader, 'last');
    await until(() => away!.records.at(-1) === 'last');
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

  it('is lost on a partitioned leader and resubmitted to the new one', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const log = leader.log!;
    const { routeId } = log.status();
    let changes = 0;
    log.onChange(() => (changes += 1));
    isolate(nodes, leader);
    const mine = append(leader, 'mine');
    await append(await waitForLeader(others(nodes, leader)), 'theirs');
    heal(nodes);
    await mine;
    expect(changes).toBeGreaterThan(0);
    expect(log.status().routeId).not.toBe(routeId);
    await until(() => nodes.every(({ records }) => records.length === 2));
    for (const node of nodes) expect(node.records).toEqual(['theirs', 'mine']);
    await stopAll(nodes);
  });

  it('is forwarded only to the leader, which validates it', async () => {
    const requested: string[] = [];
    const accepts = (record: Uint8Array): boolean => {
      requested.push(Buffer.from(record).toString());
      return record.length < 5;
    };
    const nodes = await startCluster(['a', 'b', 'c'], { accepts });
    const leader = leaderOf(nodes)!;
    const [node] = others(nodes, leader);
    expect(node!.log!.submit(toBytes('malformed'))).toBe(true);
    await append(node!, 'good');
    await append(leader, 'my own');
    await until(() => nodes.every(({ records }) => records.length === 2));
    expect([...new Set(requested)]).toEqual(['malformed', 'good']);
    expect(node!.records).toEqual(['good', 'my own']);
    await stopAll(nodes);
  });
});

describe('members', () => {
  it('join as learners, are promoted, change address and cannot impersonate others', async () => {
    const nodes = await startCluster(['a', 'b']);
    const c = await createTestNode('c');
    const follower = others(nodes, leaderOf(nodes)!)[0]!;
    // Forwarded by a follower.
    const joined = await join(follower, c);
    expect(joined.members.map(({ nodeId }) => nodeId)).toEqual(['a', 'b', 'c']);
    await until(() => follower.log!.members().length === 3);
    expect(follower.log!.members()[2]).toMatchObject({ nodeId: 'c', isVoter: false });
    await startNode(c, joined);
    await until(() => nodes.every(({ log }) => log!.members()[2]?.isVoter === true));

    const nonMember = await createTestNode('c');
    await expect(join(follower, nonMember)).rejects.toMatchObject({ code: 'node-mismatch' });
    const squatter = { ...(await createTestNode('d')), address: c.address };
    await expect(join(follower, squatter)).rejects.toMatchObject({ code: 'node-mismatch' });
    await expect(follower.log!.join({ ...recordOf(c), nodeId: 'e', isFresh: false })).rejects.toMatchObject({
      code: 'node-mismatch',
    });

    await stopNode(c);
    const moved = { ...c, address: (await createTestNode('x')).address };
    await startNode(moved);
    await until(() => nodes.every(({ log }) => log!.members()[2]?.raftAddr === moved.address));
    await stopAll([...nodes, moved]);
  });

  it('detect their removal and can rejoin with a new id', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const [gone] = others(nodes, leader);
    await append(leader, 'x');
    await leader.log!.remove(gone!.nodeId);
    await until(() => gone!.log!.status().failure !== undefined, 'the removed node to notice');
    expect(gone!.log!.status().failure?.code).toBe('node-removed');
    expect(gone!.log!.submit(toBytes('y'))).toBe(false);
    await expect(gone!.log!.committed(0)).rejects.toMatchObject({ code: 'node-removed' });
    await append(leader, 'z');
    await stopNode(gone!);
    // The removal is reported by its peers, not by its own log.
    await startNode(gone!);
    await until(() => gone!.log!.status().failure?.code === 'node-removed');
    await stopNode(gone!);
    gone!.disk = createFakeDisk();
    gone!.records.length = 0;
    gone!.position = 0;
    await startNode(gone!, await join(leader, gone!));
    await until(() => gone!.records.length === 2 && leader.log!.members().every(({ isVoter }) => isVoter));
    expect(gone!.records).toEqual(['x', 'z']);
    await stopAll(nodes);
  });

  it('transfer leadership before the leader is removed', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    await leader.log!.remove(leader.nodeId);
    const rest = others(nodes, leader);
    const next = await waitForLeader(rest);
    expect(next.log!.members().map(({ nodeId }) => nodeId)).not.toContain(leader.nodeId);
    await until(() => leader.log!.status().failure?.code === 'node-removed');
    await append(next, 'x');
    await stopAll(nodes);
  });

  it('transfer leadership on request', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const [transferee] = others(nodes, leaderOf(nodes)!);
    // The request goes to the transferee, which is still a follower.
    await transferee!.log!.transferLeadership(transferee!.nodeId);
    await until(() => transferee!.log!.status().isLeader);
    await expect(transferee!.log!.transferLeadership('nobody')).rejects.toMatchObject({
      code: 'bad-request',
    });
    await stopAll(nodes);
  });

  it.each(['voter', 'new learner'])('follow a leader that joined while they were down: %s', async (role) => {
    const nodes = await startCluster(['a', 'b', ...(role === 'voter' ? ['c'] : [])]);
    const [a, late] = [nodes[0]!, nodes[2] ?? (await createTestNode('c'))];
    if (role === 'voter') await stopNode(late);
    const joined = role === 'voter' ? undefined : await join(a, late);
    const d = await createTestNode('d');
    const log = await startNode(d, await join(a, d));
    await until(() => log.members().some(({ nodeId, isVoter }) => nodeId === 'd' && isVoter), 'd votes');
    await log.transferLeadership('d');
    await append(d, 'x');
    await startNode(late, joined);
    await until(() => late.records.includes('x'), 'c catches up');
    await stopAll([a, nodes[1]!, late, d]);
  });

  it('follow a leader that joined while they were a lagging learner', async () => {
    const [a, b, c] = [await createTestNode('a'), await createTestNode('b'), await createTestNode('c')];
    const first = await startNode(a);
    const joined = await join(a, b);
    // b receives heartbeats, but no entries, because its responses are lost.
    first.setFault('b', { cutFrom: true });
    const learner = await startNode(b, joined);
    await until(() => learner.leader()?.nodeId === 'a', 'b follows a');
    const second = await startNode(c, await join(a, c));
    await until(() => second.members().some(({ nodeId, isVoter }) => nodeId === 'c' && isVoter), 'c votes');
    await second.transferLeadership('c');
    await append(c, 'x');
    first.setFault('b', { cutFrom: false });
    // Until b knows c, it sends this request to a, which must not relay it under the id of b.
    const read = learner.readIndex();
    await until(() => b.records.includes('x'), 'b catches up');
    expect(await read).toBeGreaterThan(0);
    await until(() => second.members().every(({ isVoter }) => isVoter), 'b votes');
    expect(c.events).not.toContainEqual(expect.objectContaining({ why: 'malformed peer message' }));
    await stopAll([a, b, c]);
  });

  it('rejoin with a new id after WAL loss; the last voter cannot be removed', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const [wiped] = others(nodes, leader);
    const before = leader.log!.members().find(({ nodeId }) => nodeId === wiped!.nodeId)!.id;
    await append(leader, 'x');
    await stopNode(wiped!);
    wiped!.disk = createFakeDisk();
    wiped!.records.length = 0;
    wiped!.position = 0;
    const joined = await join(leader, wiped!);
    expect(joined.id).toBeGreaterThan(before);
    await startNode(wiped!, joined);
    await until(() => wiped!.records.length === 1 && leader.log!.members().every(({ isVoter }) => isVoter));
    expect(leader.log!.members()).toHaveLength(3);
    await stopAll(nodes);
    const alone = await createTestNode('z');
    await startNode(alone);
    await expect(alone.log!.remove('z')).rejects.toMatchObject({ code: 'bad-request' });
    await stopNode(alone);
  });
});

describe('under faults', () => {
  // Each client waits for its previous record to commit, so the log must preserve that order.
  // Retries go to any node.
  it.each([1, 2, 3])('preserves committed records and their order (seed %i)', async (seed) => {
    const random = seededRandom(seed);
    const more = { tail: { records: 20, bytes: 1e6 }, segmentBytes: 4000 };
    const nodes = await startCluster(['a', 'b', 'c'], more);
    const seen: string[] = [];
    let isOver = false;

    async function client(name: string): Promise<void> {
      for (let at = 0; !isOver; at++) {
        const text = `${name}${at}`;
        while (!nodes.some(({ records }) => records.includes(text))) {
          random.pick(nodes).log?.submit(toBytes(text));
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
      for (const { log, position } of nodes) await log?.compact(position).catch(() => undefined);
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
    else await leaderOf(nodes)?.log?.resign();
  }
});
