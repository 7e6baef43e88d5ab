// Joins, removals and leadership transfers, with real nodes in one process.
import { randomBytes } from 'node:crypto';
import {
  append,
  createTestNode,
  join,
  leaderOf,
  others,
  startCluster,
  startNode,
  stopAll,
  stopNode,
  toBytes,
  until,
  waitForLeader,
  type TestNode,
} from '../../../../testutils/fixtures/engine-cluster.ts';
import { createFakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { formatMemberState, parseMemberState, type MembershipSnapshot } from '../peers/members.ts';
import { openWal } from '../wal/wal.ts';

/** Sets how far a stopped node's WAL is committed and applied. Returns the state that it had. */
async function replaceMemberState(
  { disk }: TestNode,
  state: MembershipSnapshot,
): Promise<MembershipSnapshot> {
  const wal = await openWal({ directory: '/raft', disk, random: randomBytes });
  const replaced = parseMemberState(wal.note!)!;
  await wal.append([], { ...wal.hardState, commit: state.index }, formatMemberState(state));
  await wal.close();
  return replaced;
}

describe('members', () => {
  it('join as learners, are promoted, change address and cannot impersonate others', async () => {
    const nodes = await startCluster(['a', 'b']);
    const c = await createTestNode('c');
    const follower = others(nodes, leaderOf(nodes)!)[0]!;
    // Forwarded by a follower.
    const joined = await join(follower, c);
    expect(joined.members.map(({ nodeId }) => nodeId)).toEqual(['a', 'b', 'c']);
    await until(() => follower.engine!.members().length === 3);
    expect(follower.engine!.members()[2]).toMatchObject({ nodeId: 'c', isVoter: false });
    await startNode(c, joined);
    await until(() => nodes.every(({ engine }) => engine!.members()[2]?.isVoter === true));

    const nonMember = await createTestNode('c');
    await expect(join(follower, nonMember)).rejects.toMatchObject({ code: 'node-mismatch' });
    const squatter = { ...(await createTestNode('d')), address: c.address };
    await expect(join(follower, squatter)).rejects.toMatchObject({ code: 'node-mismatch' });
    await expect(join(follower, { ...c, nodeId: 'e' })).rejects.toMatchObject({
      code: 'node-mismatch',
    });

    await stopNode(c);
    const moved = { ...c, address: (await createTestNode('x')).address };
    await startNode(moved);
    await until(() => nodes.every(({ engine }) => engine!.members()[2]?.raftAddr === moved.address));
    await stopAll([...nodes, moved]);
  });

  it('detect their removal and can rejoin with a new id', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const [gone] = others(nodes, leader);
    await append(leader, 'x');
    await leader.engine!.remove(gone!.nodeId);
    await until(() => gone!.engine!.status().failure !== undefined, 'the removed node to notice');
    expect(gone!.engine!.status().failure?.code).toBe('node-removed');
    expect(gone!.engine!.submit(toBytes('y'))).toBe(false);
    await expect(gone!.engine!.committed(0)).rejects.toMatchObject({ code: 'node-removed' });
    await append(leader, 'z');
    await stopNode(gone!);
    // The removal is reported by its peers, not by its own log.
    await startNode(gone!);
    await until(() => gone!.engine!.status().failure?.code === 'node-removed');
    await stopNode(gone!);
    gone!.disk = createFakeDisk();
    gone!.records.length = 0;
    gone!.position = 0;
    await startNode(gone!, await join(leader, gone!));
    await until(() => gone!.records.length === 2 && leader.engine!.members().every(({ isVoter }) => isVoter));
    expect(gone!.records).toEqual(['x', 'z']);
    await stopAll(nodes);
  });

  it('transfer leadership before the leader is removed', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    await leader.engine!.remove(leader.nodeId);
    const rest = others(nodes, leader);
    const next = await waitForLeader(rest);
    expect(next.engine!.members().map(({ nodeId }) => nodeId)).not.toContain(leader.nodeId);
    await until(() => leader.engine!.status().failure?.code === 'node-removed');
    await append(next, 'x');
    await stopAll(nodes);
  });

  it('stay until the last voter knows of their removal', async () => {
    const nodes = await startCluster(['a', 'b']);
    const last = leaderOf(nodes)!;
    const gone = others(nodes, last)[0]!;
    await append(last, 'x');
    const { position } = last;
    const before = parseMemberState(await last.engine!.peers()[0]!.fetch('membership'))!;
    const [lastId, goneId] = [last.engine!.ownId, gone.engine!.ownId];
    await last.engine!.remove(gone.nodeId);
    await stopAll(nodes);

    // The two nodes have stored the removal. Only the removed node has stored the commit.
    const after = await replaceMemberState(last, { ...before, id: lastId });
    await replaceMemberState(gone, { ...after, id: goneId });
    last.position = position;
    await startNode(last);
    expect(last.engine!.members()).toHaveLength(2);

    await startNode(gone);
    expect(gone.engine!.status().failure).toBeUndefined();
    await append(last, 'y');
    await until(() => gone.engine!.status().failure?.code === 'node-removed');
    await stopAll(nodes);
  });

  it('transfer leadership on request', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const [transferee] = others(nodes, leaderOf(nodes)!);
    // The request goes to the transferee, which is still a follower.
    await transferee!.engine!.transferLeadership(transferee!.nodeId);
    await until(() => transferee!.engine!.status().isLeader);
    await expect(transferee!.engine!.transferLeadership('nobody')).rejects.toMatchObject({
      code: 'bad-request',
    });
    await stopAll(nodes);
  });

  it.each(['voter', 'new learner'])('follow a leader that joined while they were down: %s', async (role) => {
    const nodes = await startCluster(['a', 'b', ...(role === 'voter' ? ['c'] : [])]);
    const a = nodes[0]!;
    const late = nodes[2] ?? (await createTestNode('c'));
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

  it('elect a leader with a member whose join they have missed', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const a = nodes[0]!;
    const b = nodes[1]!;
    const c = nodes[2]!;
    const d = await createTestNode('d');
    await stopNode(c);
    const log = await startNode(d, await join(a, d));
    await until(() => log.members().some(({ nodeId, isVoter }) => nodeId === 'd' && isVoter), 'd votes');
    await log.transferLeadership('d');
    await append(b, 'x');
    await log.remove('a');
    await stopAll([a, b]);
    await startNode(c);
    await append(c, 'y');
    await stopAll([c, d]);
  });

  it('follow a leader that joined while they were a lagging learner', async () => {
    const a = await createTestNode('a');
    const b = await createTestNode('b');
    const c = await createTestNode('c');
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
    expect(c.events.join()).not.toContain('malformed peer message');
    await stopAll([a, b, c]);
  });

  it('rejoin with a new id after WAL loss; the last voter cannot be removed', async () => {
    const nodes = await startCluster(['a', 'b', 'c']);
    const leader = leaderOf(nodes)!;
    const [wiped] = others(nodes, leader);
    const before = leader.engine!.members().find(({ nodeId }) => nodeId === wiped!.nodeId)!.id;
    await append(leader, 'x');
    await stopNode(wiped!);
    wiped!.disk = createFakeDisk();
    wiped!.records.length = 0;
    wiped!.position = 0;
    const joined = await join(leader, wiped!);
    expect(joined.id).toBeGreaterThan(before);
    await startNode(wiped!, joined);
    await until(
      () => wiped!.records.length === 1 && leader.engine!.members().every(({ isVoter }) => isVoter),
    );
    expect(leader.engine!.members()).toHaveLength(3);
    await stopAll(nodes);
    const alone = await createTestNode('z');
    await startNode(alone);
    await expect(alone.engine!.remove('z')).rejects.toMatchObject({ code: 'bad-request' });
    await stopNode(alone);
  });
});
