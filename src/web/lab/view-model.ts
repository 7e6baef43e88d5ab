// View model for the member page.
import { leaderOf } from '../../server/consensus/raft/state.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { encodeHex, equalBytes } from '../../core/crypto/encoding.ts';
import { numberOf, type Member } from './member.ts';
import { type TabMember } from './tab-member.ts';
import { type EventView } from './recent-events.ts';

export interface MemberView {
  readonly number: number;
  readonly isSelf: boolean;
  readonly isHere: boolean;
  readonly role: 'leader' | 'follower' | 'learner' | 'offline';
  readonly agreement: ReturnType<typeof compare>;
  /** Public key prefix. */
  readonly key: string;
}

export interface View {
  readonly term: number;
  /** Member number of the last known leader. */
  readonly leader: number | undefined;
  readonly size: number;
  /** Undefined while the log is empty. */
  readonly snapshot: Snapshot | undefined;
  readonly members: readonly MemberView[];
  /** The recent events, newest first. */
  readonly events: readonly EventView[];
  /** Member numbers claimed by peers with the wrong key. */
  readonly refused: readonly number[];
}

const KEY_CHARS = 8;

/** Undefined until the member has joined. */
export function viewOf({ member, relay, states, publicKey }: TabMember): View | undefined {
  if (!member) return undefined;
  const { log, state } = member;
  const { membership } = log.memberState();
  const leader = leaderOf(log.driver.state);
  const { balloon } = state;
  const known = member.known();
  return {
    term: log.status().term,
    leader: known.filter(({ id }) => id === leader).map(numberOf)[0],
    size: balloon.size,
    snapshot: balloon.snapshot,
    members: known
      .map((one): MemberView => {
        const number = numberOf(one);
        const isSelf = equalBytes(one.nodeKey, publicKey);
        const isHere = isSelf || relay.peers.some(({ key }) => equalBytes(key, one.nodeKey));
        const role =
          one.id === leader ? 'leader' : membership.voters.includes(one.id) ? 'follower' : 'learner';
        return {
          number,
          isSelf,
          isHere,
          role: isHere ? role : 'offline',
          agreement: isSelf ? 'in sync' : compare(states.get(number), member),
          key: encodeHex(one.nodeKey).slice(0, KEY_CHARS),
        };
      })
      .sort((a, b) => a.number - b.number),
    events: member.events(),
    refused: relay.peers
      .filter(({ number, key }) =>
        known.some((one) => numberOf(one) === number && !equalBytes(one.nodeKey, key)),
      )
      .map(({ number }) => number),
  };
}

/** The history digest also commits to the hyper tree. */
function compare(theirs: Snapshot | undefined, { state: { balloon } }: Member) {
  if (!theirs) return 'not signed yet';
  if (theirs.version >= balloon.size) return 'ahead';
  const ours = balloon.snapshotAt(theirs.version).snapshot;
  if (!equalBytes(ours.historyDigest, theirs.historyDigest)) return 'DIVERGED';
  return theirs.version === balloon.size - 1 ? 'in sync' : 'consistent, behind';
}

/** Lists the members' numbers, as in "0, 1 and 2". */
const listNumbers = (members: readonly MemberView[]): string =>
  new Intl.ListFormat('en-GB').format(members.map(({ number }) => String(number)));

/** Summarizes whether the members have signed the same state. */
export function describeAgreement({ members, size }: View): {
  readonly isGood: boolean;
  readonly text: string;
} {
  const different = members.filter(({ agreement }) => agreement === 'DIVERGED');
  if (different.length > 0)
    return { isGood: false, text: `Member ${listNumbers(different)} has signed a divergent log` };
  const same = members.filter(({ agreement }) => agreement === 'in sync');
  if (size === 0 || same.length < 2)
    return { isGood: false, text: 'No other member has signed this state yet' };
  return { isGood: true, text: `Members ${listNumbers(same)} have signed the same state` };
}

/** Summarizes cluster status as seen by this member. */
export function describeCluster({ members, leader, term }: View): string {
  const self = members.find(({ isSelf }) => isSelf);
  if (leader !== undefined && leader === self?.number) return `This member is the leader in term ${term}`;
  if (leader !== undefined) return `Member ${leader} is the leader in term ${term}`;
  const voters = members.filter(({ role }) => role !== 'learner');
  if (voters.length === 0) return 'Joining the cluster';
  const here = voters.filter(({ isHere }) => isHere).length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (here < needed)
    return `No leader: quorum requires ${needed} of ${voters.length} members, ${here} online`;
  return 'Leader election in progress';
}
