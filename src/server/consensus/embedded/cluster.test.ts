// Replication under restarts and partitions, with real nodes in one process.
import {
  append,
  createTestNode,
  heal,
  isolate,
  leaderOf,
  others,
  startCluster,
  startNode,
  stopAll,
  stopNode,
  toBytes,
  until,
  waitForLeader,
} from '../../../../testutils/fixtures/engine-cluster.ts';
import { createFakeDisk } from '../../../../testutils/fakes/fake-disk.ts';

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
    const a = await createTestNode('a');
    const b = await createTestNode('b');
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
    const records = Array.from({ length: 5 }, (_, at) => `one ${at}`);
    for (const text of records) await append(first, text);
    await until(() => nodes.every((node) => node.records.length === 5));
    const { term } = first.engine!.status();
    await stopNode(first);
    const second = await waitForLeader(nodes);
    // The transfer avoids an election timeout.
    expect(second.engine!.status().term).toBe(term + 1);
    await append(second, 'two');
    await startNode(first);
    await until(() => nodes.every((node) => node.records.length === 6));
    for (const node of nodes) expect(node.records).toEqual([...records, 'two']);
    await stopAll(nodes);
  });

  it('accepts writes and linearizable reads on any node', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const texts = Array.from({ length: 12 }, (_, at) => `r${at}`);
    await Promise.all(texts.map((text, at) => append(nodes[at % 3]!, text)));
    await until(() => nodes.every(({ records }) => records.length === 12));
    for (const { records } of nodes) expect(records).toEqual(nodes[0]!.records);
    const [node] = others(nodes, leader);
    await append(node!, 'x');
    const { position } = node!;
    const reads = await Promise.all(nodes.map(({ engine }) => engine!.readIndex()));
    for (const read of reads) expect(read).toBeGreaterThanOrEqual(position);
    await until(() => node!.engine!.members().some(({ roundTripMs }) => roundTripMs !== undefined));
    await stopAll(nodes);
  });

  it('serves no writes or reads without a quorum', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    await append(leader, 'before');
    isolate(nodes, leader);
    expect(leader.engine!.submit(toBytes('lost'))).toBe(true);
    const reader = new AbortController();
    const read = leader.engine!.readIndex(reader.signal);
    const rest = others(nodes, leader);
    await append(await waitForLeader(rest), 'after');
    await until(() => leader.engine!.status().routeId === undefined);
    reader.abort();
    await expect(read).rejects.toMatchObject({ code: 'no-leader' });
    expect(leader.engine!.submit(toBytes('x'))).toBe(false);
    heal(nodes);
    await until(() => nodes.every(({ records }) => records.includes('after')));
    for (const { records } of nodes) expect(records).toEqual(['before', 'after']);
    await stopAll(nodes);
  });

  it('keeps its leader when a partitioned node reconnects', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const [away] = others(nodes, leader);
    const { term } = leader.engine!.status();
    // The node can send but not receive. Without pre-vote, its rising term would depose the leader.
    isolate(nodes, away!, { cutTo: false, cutFrom: true });
    await until(() => away!.engine!.status().role === 'candidate');
    for (let at = 0; at < 8; at++) await append(leader, `${at}`);
    heal(nodes);
    await until(() => away!.records.length === 8);
    expect(leader.engine!.status()).toMatchObject({ isLeader: true, term });
    await stopAll(nodes);
  });

  it('catches up from peers when the required records are compacted', async () => {
    const more = { tail: { records: 5, bytes: 1e6 }, segmentBytes: 500 };
    const nodes = await startCluster(['a', 'b', 'c'], more);
    const leader = leaderOf(nodes)!;
    const [away, near] = others(nodes, leader);
    await stopNode(away!);
    for (let at = 0; at < 30; at++) await append(leader, `record ${at}`);
    await until(() => near!.records.length === 30);
    for (const { engine, position } of [leader, near!]) await engine!.compact(position);
    expect(await leader.engine!.committed(15)).toHaveProperty('missing');
    await startNode(away!, 'found', more);
    await until(() => away!.records.length === 30);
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
  it('is lost on a partitioned leader and resubmitted to the new one', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const log = leader.engine!;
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
    expect(node!.engine!.submit(toBytes('malformed'))).toBe(true);
    await append(node!, 'good');
    await append(leader, 'my own');
    await until(() => nodes.every(({ records }) => records.length === 2));
    expect([...new Set(requested)]).toEqual(['malformed', 'good']);
    expect(node!.records).toEqual(['good', 'my own']);
    await stopAll(nodes);
  });
});
