// Who is admitted without being in the local member table. testutils/sim checks liveness.
import { X509Certificate } from 'node:crypto';
import { privateKeyFromSeed, publicKeyOf } from '../../crypto/ed25519-node.ts';
import { noMembers } from '../raft/membership.ts';
import { NONE } from '../raft/message.ts';
import { type MemberRecord, type MembershipSnapshot } from './members.ts';
import { certifiedMember, createCredentials } from './mutual-tls.ts';
import { PeerDirectory } from './peer-directory.ts';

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
  return { id: 1, index, membership: { ...noMembers, voters }, table, ...rest };
}

const local = membershipAt(10, [1, 3, 4]);
const directoryWith = (leader: number) =>
  new PeerDirectory(
    () => local,
    () => leader,
  );

it('accepts only a certificate that the log key has signed for the same node key', () => {
  const [logKey, record] = [keyOf(99), member(5, `${'h'.repeat(253)}:1`)];
  const read = (...args: Parameters<typeof createCredentials>) =>
    certifiedMember(new X509Certificate(createCredentials(...args).cert), logKey);
  expect(read(keyOf(5), { member: record, logKey })).toEqual(record);
  expect(read(keyOf(5), { member: record, logKey: keyOf(5) })).toBeUndefined();
  expect(read(keyOf(6), { member: record, logKey })).toBeUndefined();
  expect(read(keyOf(5))).toBeUndefined();
});

it.each([
  ['a removed member', member(2), NONE],
  ['another key for the id of a member', { ...member(5), id: 3 }, NONE],
  ['an unknown node while there is a leader', member(5), 3],
])('rejects the certificate of %s', (_, record, leader) => {
  const directory = directoryWith(leader);
  directory.addCertified(record);
  expect(directory.callersOf(record.nodeKey)).toEqual([]);
});

it('admits a later member until a peer reports its removal', () => {
  const directory = directoryWith(NONE);
  directory.addCertified(member(5));
  expect(directory.callersOf(member(5).nodeKey)).toEqual([{ id: 5, isRemoved: false }]);
  directory.addReport(membershipAt(30, [1, 4, 6]));
  directory.addReport(membershipAt(20, [1, 4, 5]));
  expect(directory.callersOf(member(5).nodeKey)).toEqual([]);
  expect(directory.peers().map(({ id }) => id)).toEqual([4, 6]);
});

it('connects to the certified address of a member that has moved', () => {
  const directory = directoryWith(NONE);
  directory.addCertified(member(3, 'elsewhere:1'));
  expect(directory.peers().map(({ raftAddr }) => raftAddr)).toEqual(['elsewhere:1', 'n4:1']);
});
