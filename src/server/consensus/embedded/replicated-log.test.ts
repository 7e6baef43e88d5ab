// The replicated log on a simulated network, disk and clock. Runs are deterministic per seed.
import { createFakeDisk, type FakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { replaceMethod } from '../../../../testutils/fakes/replace-method.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { formatMember, type MemberRecord } from '../peers/members.ts';
import { describeMessage } from '../../../../testutils/raft/describe-message.ts';
import { type Message } from '../raft/messages.ts';
import { openWal } from '../wal/wal.ts';
import { openLog, type ReplicatedLog, type LogOptions } from './replicated-log.ts';
import { COMMIT_NOTICE_MS } from './driver.ts';
import { WalStorage } from './raft-storage.ts';

interface Member {
  readonly record: MemberRecord;
  disk: FakeDisk;
  log: ReplicatedLog | undefined;
  readonly records: string[];
  position: number;
}

const IDS = [1, 2, 3];

async function formCluster(seed: number, onSend: (m: Message) => void = () => undefined) {
  const random = seededRandom(seed);
  const clock = virtualClock();
  const trace: string[] = [];
  const link = { loss: 0, fetchMs: 0, fetches: 0, jitterMs: 10 };
  const members = IDS.map((id): Member => {
    const nodeId = `n${id}`;
    const address = `n${id}:1`;
    const nodeKey = new Uint8Array(32).fill(id);
    const record = { id, nodeId, nodeKey, raftAddr: address, httpAddr: address, mgmtAddr: address };
    return { record, disk: createFakeDisk(), log: undefined, records: [], position: 0 };
  });
  const leader = (): Member | undefined => members.find(({ log }) => log?.status().isLeader);

  async function start(member: Member, how: LogOptions['start']): Promise<void> {
    const randomBytes = (length: number): Uint8Array => random.bytes(length);
    const log = await openLog({
      directory: '/log',
      self: member.record,
      openWal: () =>
        openWal({ directory: '/log', disk: member.disk, random: randomBytes, segmentBytes: 600, clock }),
      start: how,
      appliedIndex: member.position,
      tail: { records: 3, bytes: 1e6 },
      network: {
        isConnected: () => true,
        send(m) {
          onSend(m);
          trace.push(`${clock.now().toFixed(1)} ${describeMessage(m)}`);
          // A record forwarded twice would carry the original sender's id.
          if (m.from !== member.record.id) throw new Error('a message in the name of another');
          const arrive = (): void => void members[m.to - 1]!.log?.receive(m);
          if (!random.chance(link.loss)) clock.after(1 + random.below(link.jitterMs), arrive);
          return true;
        },
      },
      clock,
      random: randomBytes,
      // The seeds are chosen for this timing.
      tickMs: 100,
      electionTicks: 7,
      onTick: () => undefined,
      onMembers: () => undefined,
      onRaftEvent: () => undefined,
    });
    member.log = log;
    await log.start();
    void follow(member, log);
  }

  async function follow(member: Member, log: ReplicatedLog): Promise<void> {
    for (;;) {
      const next = await log.committed(member.position).catch(() => undefined);
      if (!next || member.log !== log) return;
      if ('missing' in next) {
        const peer = members.find(({ position }) => position >= next.missing)!;
        member.records.splice(0, Infinity, ...peer.records);
        member.position = peer.position;
        link.fetches += 1;
        if (link.fetchMs > 0) await new Promise<void>((resolve) => clock.after(link.fetchMs, resolve));
      } else {
        member.records.push(...next.records.map(({ payload }) => Buffer.from(payload).toString()));
        member.position = next.upTo;
      }
    }
  }

  const [first] = members as [Member];
  await start(first, 'found');
  for (const member of members.slice(1)) {
    const { id } = member.record;
    const { driver } = first.log!;
    driver.proposeChange({ kind: 'addLearner', id, data: formatMember(member.record) });
    await start(member, { id, members: members.slice(0, id).map(({ record }) => record) });
    await clock.run(() => driver.state.membership.learners.includes(id));
    driver.proposeChange({ kind: 'promote', id, data: new Uint8Array() });
    await clock.run(() => member.log!.memberState().membership.voters.includes(id));
  }
  return { random, clock, trace, link, members, leader, start };
}

/** Runs a cluster with message loss, crashes and compaction. Returns its trace and final state. */
async function play(seed: number, onSend?: (m: Message) => void) {
  const { random, clock, trace, link, members, leader, start } = await formCluster(seed, onSend);
  link.loss = 0.05;
  for (let round = 0; round < 12; round++) {
    const down = random.pick(members);
    const { log, disk } = down;
    down.log = undefined;
    disk.faults = { powerOffAt: disk.steps };
    await log!.close().catch(() => undefined);
    for (let count = 0; count < 8; count++) {
      const text = `${round} ${count}`;
      await clock.run(() => leader() !== undefined);
      const node = random.pick(members.filter(({ log: alive }) => alive));
      node.log!.submit(new Uint8Array(Buffer.from(text)));
      const end = clock.now() + 300;
      await clock.run(() => node.records.includes(text) || clock.now() > end);
    }
    for (const { log: alive, position } of members) await alive?.compact(position);
    down.disk = disk.restart('any', random);
    await start(down, 'resume');
  }
  link.loss = 0;
  const isEven = (): boolean => new Set(members.map(({ position }) => position)).size === 1;
  await clock.run(() => leader() !== undefined && isEven());
  for (const { log } of members) await log!.close();
  return { trace, records: members.map(({ records }) => records), fetches: link.fetches };
}

it.each([3])('orders records identically on all nodes and is deterministic (seed %i)', async (seed) => {
  const { trace, records, fetches } = await play(seed);
  expect(records[0]!.length).toBeGreaterThan(60);
  for (const others of records) expect(others).toEqual(records[0]);
  expect(new Set(records[0]).size).toBe(records[0]!.length);
  // Some nodes fell behind the compacted log.
  expect(fetches).toBeGreaterThan(0);
  expect((await play(seed)).trace).toEqual(trace);
});

it.each([100, 20_000])(
  'finishes catch-up under continuous writes when a fetch takes %i ms',
  async (fetchMs) => {
    const { random, clock, link, members, start } = await formCluster(5);
    const [leader, , slow] = members as [Member, Member, Member];
    async function writeFor(seconds: number): Promise<void> {
      for (let second = 0; second < seconds; second++) {
        leader.log!.submit(random.bytes(200));
        const end = clock.now() + 1_000;
        await clock.run(() => clock.now() >= end);
      }
    }
    await slow.log!.close();
    await writeFor(10);
    await leader.log!.compact(leader.position, true);
    link.fetchMs = fetchMs;
    await start(slow, 'resume');
    await writeFor(45);
    expect(link.fetches).toBe(1);
    expect(slow.records).toHaveLength(55);
    expect(slow.records).toEqual(leader.records);
    for (const { log } of members) await log!.close();
  },
);

describe('a leader without responses', () => {
  /** Busy followers stay silent, but do not campaign: their clocks do not tick either. */
  async function withBusyFollowers() {
    const { clock, members } = await formCluster(5);
    const log = members[0]!.log!;
    async function pass(ms: number, followers: 'busy' | 'responsive'): Promise<void> {
      members[0]!.log = followers === 'busy' ? undefined : log;
      const end = clock.now() + ms;
      await clock.run(() => clock.now() >= end);
    }
    return { log, pass };
  }

  it('outlasts repeated pauses of almost three election timeouts', async () => {
    const { log, pass } = await withBusyFollowers();
    for (let pause = 0; pause < 7; pause++) {
      await pass(1_900, 'busy');
      expect(log.status().isLeader).toBe(true);
      await pass(300, 'responsive');
    }
  });

  it('steps down within four election timeouts', async () => {
    const { log, pass } = await withBusyFollowers();
    await pass(2_800, 'busy');
    expect(log.status().isLeader).toBe(false);
  });
});

describe('the commit index', () => {
  /** Every message takes 1 ms. Starts just after a heartbeat, so that none interferes. */
  async function quietCluster() {
    const sent: Message[] = [];
    const { clock, link, members } = await formCluster(5, (m) => void sent.push(m));
    const [leader, follower] = members as [Member, Member];
    link.jitterMs = 1;
    const settled = clock.now() + 1_000;
    await clock.run(() => clock.now() > settled && sent.at(-1)?.type === 'HeartbeatResponse');
    sent.length = 0;
    async function elapsed(until: () => boolean): Promise<number> {
      const start = clock.now();
      await clock.run(until);
      return Math.round(clock.now() - start);
    }
    function append(through: Member, text: string): Promise<number> {
      through.log!.submit(Buffer.from(text));
      return elapsed(() => through.records.includes(text));
    }
    return { sent, leader, follower, elapsed, append };
  }

  it('rides on the next append, and reaches an idle follower after a short delay', async () => {
    const { sent, leader, follower, elapsed, append } = await quietCluster();
    for (let count = 0; count < 20; count++) await append(leader, `${count}`);
    expect(sent.filter(({ type, to }) => type === 'AppendEntries' && to === 2)).toHaveLength(20);
    expect(follower.records).toHaveLength(19);
    expect(await elapsed(() => follower.records.length === 20)).toBe(COMMIT_NOTICE_MS + 1);
  });

  it('is not delayed for a follower that has forwarded a record', async () => {
    const { follower, append } = await quietCluster();
    expect(await append(follower, 'a')).toBe(4);
  });

  it('is not delayed for a linearizable read', async () => {
    const { leader, follower, elapsed, append } = await quietCluster();
    await append(leader, 'a');
    let index = Infinity;
    void follower.log!.readIndex().then((found) => (index = found));
    expect(await elapsed(() => follower.position >= index)).toBe(4);
    expect(follower.records).toEqual(['a']);
  });

  it.each(['announceCommit', 'close'] as const)('is sent at once by %s', async (method) => {
    const { leader, follower, elapsed, append } = await quietCluster();
    await append(leader, 'a');
    await leader.log![method]();
    expect(await elapsed(() => follower.records.length > 0)).toBe(1);
  });
});

it('requests votes only after its own vote is durable', async () => {
  const durable = new Map<number, number>();
  const undo = replaceMethod(WalStorage.prototype, 'write', function (write, written, done) {
    write(written, (error) => {
      if (error === undefined) durable.set(this.memberState.id, written.currentTerm);
      done(error);
    });
  });
  const requested: boolean[] = [];
  try {
    for (const seed of [4, 5]) {
      durable.clear();
      await play(seed, (m) => {
        if (m.type === 'RequestVote') requested.push((durable.get(m.from) ?? 0) >= m.term);
      });
    }
  } finally {
    undo();
  }
  expect(requested.length).toBeGreaterThan(5);
  expect(new Set(requested)).toEqual(new Set([true]));
});
