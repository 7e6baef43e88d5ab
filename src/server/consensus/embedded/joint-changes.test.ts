// Earlier builds replaced a node through joint consensus: one entry entered a joint membership, and
// an empty change left it. Their WALs must open, wherever such a replacement was interrupted.
//
// replaced-node.json was recorded from commit c4036320. Members 1 and 2 run, member 3 has lost its
// disk, and the same node joins as member 4. The file has every state that the two WALs went
// through.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { decodeHex, decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { type NodeRecord } from '../peers/members.ts';
import { decodeMessage, encodeMessage } from '../raft/codec.ts';
import { type HardState } from '../wal/hard-state.ts';
import { openWal } from '../wal/wal.ts';
import { createAdminCommands, type AdminCommands } from './admin-commands.ts';
import { ELECTION_TICKS, openLog, type LogOptions, type ReplicatedLog } from './replicated-log.ts';

interface StoredWal {
  readonly id: number;
  readonly last: number;
  readonly hardState: HardState;
  /** An index into `notes`. */
  readonly note: number;
}

const { entries, notes, stages } = JSON.parse(
  readFileSync(join(import.meta.dirname, '../../../../testutils/compatibility/replaced-node.json'), 'utf8'),
) as {
  entries: { index: number; term: number; type: number; payload: string }[];
  notes: string[];
  stages: StoredWal[][];
};
const LIMIT_MS = 60_000;

function nodeRecord(number: number): NodeRecord {
  const address = `n${number}:1`;
  const nodeKey = new Uint8Array(32).fill(number);
  return { nodeId: `n${number}`, nodeKey, raftAddr: address, httpAddr: address, mgmtAddr: address };
}

function createCluster(seed: number) {
  const clock = virtualClock();
  const source = seededRandom(seed);
  const random = (length: number): Uint8Array => source.bytes(length);
  const nodes = new Map<number, { log: ReplicatedLog; admin: AdminCommands; records: string[] }>();

  async function until(what: string, condition: () => boolean): Promise<void> {
    await clock.run(() => condition() || clock.now() > LIMIT_MS);
    if (!condition()) throw new Error(`not within ${LIMIT_MS} ms: ${what}`);
  }

  async function start(self: NodeRecord, how: LogOptions['start'], stored?: StoredWal): Promise<void> {
    const wal = await openWal({ directory: '/raft', disk: createFakeDisk(), random, clock });
    if (stored) {
      const records = entries
        .slice(0, stored.last)
        .map((one) => ({ ...one, payload: decodeHex(one.payload)! }));
      await wal.append(records, stored.hardState, encodeUtf8(notes[stored.note]!));
    }
    const log = await openLog({
      directory: '/raft',
      self,
      start: how,
      appliedIndex: 0,
      openWal: () => Promise.resolve(wal),
      network: {
        isConnected: (id) => nodes.has(id),
        send(m) {
          clock.after(1, () => nodes.get(m.to)?.log.receive(decodeMessage(encodeMessage(m))!));
          return true;
        },
      },
      clock,
      random,
      onTick: () => admin.promote(),
      onMembers: () => undefined,
      onRaftEvent: () => undefined,
    });
    const admin = createAdminCommands({
      ...log,
      electionTicks: ELECTION_TICKS,
      forward: () => Promise.reject(new Error('only the leader gets commands')),
      isConnected: (id) => nodes.has(id),
    });
    const node = { log, admin, records: [] as string[] };
    nodes.set(log.memberState().id, node);
    await log.start();
    void follow(log, node.records).catch(() => undefined);
  }

  async function follow(log: ReplicatedLog, records: string[]): Promise<never> {
    for (let position = 0; ;) {
      const next = await log.committed(position);
      if ('missing' in next) throw new Error('no log is compacted');
      records.push(...next.records.map(({ payload }) => decodeUtf8(payload)!));
      position = next.upTo;
    }
  }

  return { nodes, until, start };
}

it('has stages in which the stored membership is joint', () => {
  const isJoint = ({ note }: StoredWal): boolean => notes[note]!.includes('"votersOutgoing":[1,2,3]');
  expect(new Set(stages.map((stage) => stage.filter(isJoint).length))).toEqual(new Set([0, 1, 2]));
});

// The seeds elect different leaders.
describe.each([1, 2, 3])('with seed %i', (seed) => {
  it.each(stages.map((stage, at) => [at, stage] as const))(
    'continues stage %i, and replays it to a node that joins later',
    async (_, stage) => {
      const { nodes, until, start } = createCluster(seed);
      const all = () => [...nodes.values()];
      const leader = () => all().find(({ log }) => log.status().isLeader);
      for (const stored of stage) await start(nodeRecord(stored.id), 'resume', stored);
      await until('a leader is elected', () => leader() !== undefined);
      leader()!.log.submit(encodeUtf8('upgraded'));
      await until('both members append', () => all().every(({ records }) => records.includes('upgraded')));
      // The replacement is either committed as one step, or was never in the new leader's log.
      const isReplaced = leader()!.log.memberState().table.nextId === 5;
      expect(isReplaced || stage.some(({ last }) => last < 9)).toBe(true);
      for (const { log } of all())
        expect(log.memberState().membership).toEqual(
          isReplaced ? { voters: [1, 2], learners: [4] } : { voters: [1, 2, 3], learners: [] },
        );

      let joined: LogOptions['start'] | undefined;
      void leader()!
        .admin.join(nodeRecord(3))
        .then((response) => (joined = response));
      await until('the node is added', () => joined !== undefined);
      await start(nodeRecord(3), joined!);
      const voters = [1, 2, isReplaced ? 5 : 4];
      const hasVoters = ({ log }: { log: ReplicatedLog }): boolean =>
        log.memberState().membership.voters.join() === voters.join();
      await until('the node votes', () => all().every(hasVoters));
      for (const { log, records } of all()) {
        expect(log.memberState().table).toEqual(leader()!.log.memberState().table);
        expect(log.memberState().membership).toEqual({ voters, learners: [] });
        expect(records.filter((text) => text !== 'third')).toEqual(['first', 'second', 'upgraded']);
      }
      for (const { log } of all()) await log.close();
    },
  );
});
