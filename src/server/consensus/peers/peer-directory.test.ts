// Who is admitted without being in the local member table. testutils/sim checks liveness.
import { X509Certificate } from 'node:crypto';
import { privateKeyFromSeed, publicKeyOf } from '../../../core/crypto/ed25519-node.ts';
import { MESSAGE_TYPES } from '../raft/messages.ts';
import { MEMBERS_MAX, type MemberRecord, type MembershipSnapshot } from './members.ts';
import { certifiedMember, createCredentials } from './mutual-tls.ts';
import { PeerDirectory, STRANDED_ELECTIONS, type PeerDirectoryOptions } from './peer-directory.ts';
import { REPORTED_MS, Strangers } from './strangers.ts';

const keyOf = (id: number) => privateKeyFromSeed(new Uint8Array(32).fill(id));

function member(id: number, address = `n${id}:1`): MemberRecord {
  return {
    id,
    nodeId: `n${id}`,
    nodeKey: publicKeyOf(keyOf(id)),
    raftAddr: address,
    httpAddr: address,
    mgmtAddr: address,
  };
}

function membershipAt(index: number, voters: readonly number[]): MembershipSnapshot {
  const table = { members: voters.map((id) => member(id)), nextId: Math.max(...voters) + 1, removed: [] };
  const rest = { term: 1, seeds: [], floor: { database: 0, log: 0 }, isCatchingUp: false };
  return { id: 1, index, membership: { voters, learners: [] }, table, ...rest };
}

const local = membershipAt(10, [1, 3, 4]);

/** A directory that has heard from no leader for this many election timeouts. */
function directoryAfter(elections: number, more: Partial<PeerDirectoryOptions> = {}): PeerDirectory {
  const directory = new PeerDirectory({
    local: () => local,
    leader: () => undefined,
    electionTicks: 2,
    ...more,
  });
  for (let tick = 0; tick < 2 * elections; tick++) directory.tick();
  return directory;
}

const roleOf = (directory: PeerDirectory, id: number) => directory.callersOf(member(id).nodeKey)[0]?.role;
const idsOf = (records: readonly MemberRecord[]) => records.map(({ id }) => id);

it('accepts only a certificate that the signing key has signed for the same node key', () => {
  const logKey = keyOf(99);
  const record = member(5, `${'h'.repeat(253)}:1`);
  const read = (...args: Parameters<typeof createCredentials>) =>
    certifiedMember(new X509Certificate(createCredentials(...args).cert), logKey);
  expect(read(keyOf(5), { member: record, logKey })).toEqual(record);
  expect(read(keyOf(5), { member: record, logKey: keyOf(5) })).toBeUndefined();
  expect(read(keyOf(6), { member: record, logKey })).toBeUndefined();
  expect(read(keyOf(5))).toBeUndefined();
});

it.each([
  ['a removed member', member(2), STRANDED_ELECTIONS, undefined],
  ['another key for the id of a member', { ...member(5), id: 3 }, STRANDED_ELECTIONS, undefined],
  ['an unknown node during a restart or an election', member(5), STRANDED_ELECTIONS - 1, undefined],
  ['an unknown node while this node leads', member(5), STRANDED_ELECTIONS, 1],
])('rejects the certificate of %s', (_, record, elections, leader) => {
  const directory = directoryAfter(elections, { leader: () => leader });
  expect(directory.addCertified(record)).toBe('refused');
  expect(directory.callersOf(record.nodeKey)).toEqual([]);
});

it('lets a guest campaign and replicate, and sends it only responses', () => {
  const directory = directoryAfter(STRANDED_ELECTIONS);
  expect(directory.addCertified(member(5))).toBe('admitted');
  const received = (from: number) => MESSAGE_TYPES.filter((type) => directory.receive({ type, from }));
  const sent = (to: number) => MESSAGE_TYPES.filter((type) => directory.maySend({ type, to }));
  expect(received(5)).toEqual(['PreVote', 'RequestVote', 'AppendEntries', 'Heartbeat', 'InstallSnapshot']);
  expect(sent(5)).toEqual([
    'PreVoteResponse',
    'RequestVoteResponse',
    'AppendEntriesResponse',
    'HeartbeatResponse',
    'StaleTerm',
  ]);
  expect(received(6)).toEqual([]);
  expect([received(3), sent(3)]).toEqual([MESSAGE_TYPES, MESSAGE_TYPES]);
});

it('believes no report of a guest about who is admitted, and drops both once a member leads', () => {
  const directory = directoryAfter(STRANDED_ELECTIONS);
  directory.addCertified(member(5));
  directory.addReport(member(5), membershipAt(1e9, [1, 5, 6]));
  directory.receive({ type: 'PreVote', from: 3 });
  expect([3, 5, 6].map((id) => roleOf(directory, id))).toEqual(['member', 'guest', undefined]);
  expect(idsOf(directory.voters())).toEqual([1, 5, 6]);
  directory.receive({ type: 'Heartbeat', from: 3 });
  expect(idsOf(directory.peers())).toEqual([3, 4]);
  expect(idsOf(directory.voters())).toEqual([1, 3, 4]);
  expect(directory.addCertified(member(5))).toBe('refused');
});

it('drops its guests at the first tick after this node has won an election', () => {
  let leader: number | undefined = undefined;
  const directory = directoryAfter(STRANDED_ELECTIONS, { leader: () => leader });
  directory.addCertified(member(5));
  directory.tick();
  expect(roleOf(directory, 5)).toBe('guest');
  leader = local.id;
  directory.tick();
  expect(roleOf(directory, 5)).toBeUndefined();
});

it("ends a membership on a member's report, but begins one only by the local log", () => {
  let state = local;
  const directory = directoryAfter(STRANDED_ELECTIONS, { local: () => state });
  directory.addCertified(member(5));
  directory.addReport(member(3), membershipAt(20, [1, 3, 4, 5]));
  directory.addReport(member(4), membershipAt(30, [1, 4, 6]));
  // The late report of a dropped guest that had claimed the same id.
  directory.addReport({ ...member(7), id: 4 }, membershipAt(40, [1, 3]));
  expect([3, 4, 5, 6].map((id) => roleOf(directory, id))).toEqual([undefined, 'member', undefined, 'guest']);
  state = membershipAt(30, [1, 4, 6]);
  expect(roleOf(directory, 6)).toBe('member');
});

it('does not readmit a removed member while a new node replays the log', () => {
  const replaying = { ...membershipAt(5, [1, 2]), id: 4, seeds: local.table.members };
  const directory = directoryAfter(0, { local: () => replaying });
  directory.addReport(member(3), membershipAt(7, [1, 2, 3]));
  expect([1, 2, 3].map((id) => roleOf(directory, id))).toEqual(['member', undefined, 'member']);
});

it('connects to the certified address of a member that has moved', () => {
  const directory = directoryAfter(0);
  directory.addCertified(member(3, 'elsewhere:1'));
  expect(directory.peers().map(({ raftAddr }) => raftAddr)).toEqual(['elsewhere:1', 'n4:1']);
});

describe('a stranger', () => {
  const refused = { address: '192.0.2.1', wasAdmitted: false };
  const admitted = { address: '192.0.2.1', wasAdmitted: true };

  it('is reported for an hour, if the leader does not know it either', () => {
    let now = 0;
    const strangers = new Strangers(() => now);
    for (const id of [2, 5, 6]) strangers.addSuspect(member(id), refused);
    expect(strangers.list(local.table)).toEqual([]);
    const suspects = strangers.suspects();
    strangers.addSuspect(member(7), refused);
    strangers.judge(suspects, { ...membershipAt(20, [1, 5]).table, removed: [member(2)] });
    expect(idsOf(strangers.suspects())).toEqual([7]);
    expect(strangers.list(local.table)).toEqual([refused]);
    expect(strangers.list(membershipAt(30, [1, 6]).table)).toEqual([]);
    now = REPORTED_MS;
    expect(strangers.list(local.table)).toEqual([]);
  });

  it('cannot hide its admission behind further certificates', () => {
    const strangers = new Strangers(() => 0);
    const record = member(5);
    for (let id = 100; id < 200; id++)
      strangers.addSuspect({ ...record, id }, id === 150 ? admitted : refused);
    strangers.addSuspect({ ...record, id: 150 }, refused);
    strangers.judge(strangers.suspects(), local.table);
    expect(strangers.list(local.table)).toHaveLength(MEMBERS_MAX);
    expect(strangers.list(local.table)).toContainEqual(admitted);
  });
});
