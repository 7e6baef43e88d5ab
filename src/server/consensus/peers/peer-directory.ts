// Decides which peers a node of the embedded engine admits, and what each may do. No I/O.
//
// A member is a peer that this node's own replicated log names. Only members are given data.
//
// A node that was down during a membership change can learn of it only from a leader, and the
// election may need its vote for a peer that it does not know. So it also admits guests, which may
// ask for its vote and replicate to it. A guest is either
// - reported by a member whose log is newer, or
// - certified by the signing key (mutual-tls.ts), while this node is stranded: it has not heard
//   from a known leader for much longer than a restart or an election takes.
//
// Raft believes any leader, so a thief of the signing key can write to the log of a stranded node.
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { type Message, type MessageType } from '../raft/messages.ts';
import {
  isSameMember,
  knownMembers,
  MEMBERS_MAX,
  type MemberRecord,
  type MembershipSnapshot,
} from './members.ts';
import { type Caller } from './peer-server.ts';

/** The number of election timeouts without a known leader after which a node is stranded. */
export const STRANDED_ELECTIONS = 5;

const FROM_LEADER: readonly MessageType[] = ['Heartbeat', 'AppendEntries', 'InstallSnapshot'];
const FROM_GUEST: readonly MessageType[] = ['PreVote', 'RequestVote', ...FROM_LEADER];
/** Responses hold only terms and indexes. A forwarded record would hold payloads. */
const TO_GUEST: readonly MessageType[] = [
  'PreVoteResponse',
  'RequestVoteResponse',
  'HeartbeatResponse',
  'AppendEntriesResponse',
  'StaleTerm',
];

export interface PeerDirectoryOptions {
  /** The membership in this node's replicated log. */
  readonly local: () => MembershipSnapshot;
  readonly leader: () => number | undefined;
  readonly electionTicks: number;
}

interface Report {
  readonly from: MemberRecord;
  readonly state: MembershipSnapshot;
}

/** The admitted nodes, including this one. Each list contains the one before it. */
interface Admitted {
  readonly members: readonly MemberRecord[];
  /** The members, and the guests that a member has reported. */
  readonly known: readonly MemberRecord[];
  readonly all: readonly MemberRecord[];
  /** Ids are assigned in order and never reused, so an unknown one below this was removed. */
  readonly nextId: number;
}

export class PeerDirectory {
  readonly #options: PeerDirectoryOptions;
  /** The latest report of each peer. */
  #reports: readonly Report[] = [];
  #certified: readonly MemberRecord[] = [];
  #leaderlessTicks = 0;
  /** The last result of `#admitted`, which every message needs, and what it was computed from. */
  #cache: { readonly inputs: readonly unknown[]; readonly admitted: Admitted } | undefined;

  constructor(options: PeerDirectoryOptions) {
    this.#options = options;
  }

  // --- inputs

  /** Call after every tick of Raft. */
  tick(): void {
    const { local, leader } = this.#options;
    if (leader() === local().id) this.#onKnownLeader();
    else this.#leaderlessTicks += 1;
  }

  /** Notes a message that has arrived. Returns false if Raft must not see it. */
  receive({ type, from }: Pick<Message, 'type' | 'from'>): boolean {
    const { members, known, all } = this.#admitted();
    if (FROM_LEADER.includes(type) && hasId(known, from)) this.#onKnownLeader();
    return hasId(FROM_GUEST.includes(type) ? all : members, from);
  }

  /** Notes the certified record of a peer. `admitted` means by the certificate alone. */
  addCertified(record: MemberRecord): 'known' | 'admitted' | 'refused' {
    const { known, nextId } = this.#admitted();
    const isKnown = includes(known, record);
    if (!isKnown && (!this.#isStranded() || record.id < nextId)) return 'refused';
    const others = this.#certified.filter(({ id }) => id !== record.id);
    this.#certified = [...others, record].slice(-MEMBERS_MAX);
    return isKnown ? 'known' : 'admitted';
  }

  addReport(from: MemberRecord, state: MembershipSnapshot): void {
    const all = this.connectable();
    if (!includes(all, from)) return;
    const others = this.#reports.filter((report) => report.from.id !== from.id && includes(all, report.from));
    this.#reports = [...others, { from, state }];
  }

  // --- decisions

  isMember(id: number): boolean {
    return hasId(this.#admitted().members, id);
  }

  maySend({ type, to }: Pick<Message, 'type' | 'to'>): boolean {
    return this.isMember(to) || TO_GUEST.includes(type);
  }

  callersOf(key: Uint8Array): readonly Caller[] {
    const hasKey = ({ nodeKey }: Pick<MemberRecord, 'nodeKey'>): boolean => equalBytes(nodeKey, key);
    const current = this.connectable().filter(hasKey);
    const removed = this.#options.local().table.removed.filter(hasKey);
    return [
      ...current.map(({ id }): Caller => ({ id, role: this.isMember(id) ? 'member' : 'guest' })),
      ...removed.map(({ id }): Caller => ({ id, role: 'removed' })),
    ];
  }

  /** True unless a leader keeps the local table current. */
  mayBeStale(): boolean {
    const { id, membership, isCatchingUp } = this.#options.local();
    return this.#options.leader() === undefined || isCatchingUp || !membership.voters.includes(id);
  }

  /** The members, including this node, and then the guests. Any change yields a new array. */
  connectable(): readonly MemberRecord[] {
    return this.#admitted().all;
  }

  /** The other members, and then the guests. */
  peers(): readonly MemberRecord[] {
    const { id: ownId } = this.#options.local();
    return this.connectable().filter(({ id }) => id !== ownId);
  }

  /** The voters of the newest membership, which a guest may have reported. Raft ignores them. */
  voters(): readonly MemberRecord[] {
    const { table, membership } = this.#newestOf(this.connectable());
    return table.members.filter(({ id }) => membership.voters.includes(id));
  }

  #isStranded(): boolean {
    return this.#leaderlessTicks >= STRANDED_ELECTIONS * this.#options.electionTicks;
  }

  #onKnownLeader(): void {
    this.#leaderlessTicks = 0;
    const { known, all } = this.#admitted();
    if (all.length > known.length) this.#certified = this.#certified.filter((one) => includes(known, one));
  }

  /** The newest of the local membership and the reports of these peers. */
  #newestOf(reporters: readonly MemberRecord[]): MembershipSnapshot {
    let newest = this.#options.local();
    for (const { from, state } of this.#reports)
      if (state.index > newest.index && includes(reporters, from)) newest = state;
    return newest;
  }

  #admitted(): Admitted {
    const local = this.#options.local();
    const named = knownMembers(local);
    const { table } = this.#newestOf(named);
    const inputs = [named, table, this.#certified];
    if (this.#cache?.inputs.every((input, at) => input === inputs[at])) return this.#cache.admitted;

    // A report can end a membership before the local log does, but cannot begin one.
    const members = named.filter(
      ({ id }) => id === local.id || id >= table.nextId || hasId(table.members, id),
    );
    const localNextId = Math.max(local.table.nextId, ...named.map(({ id }) => id + 1));
    const known = [...members, ...table.members.filter(({ id }) => id >= localNextId)];
    const nextId = Math.max(localNextId, table.nextId);
    const all = [
      // A certificate has the current address of a member that has moved.
      ...known.map((listed) => this.#certified.find((one) => isSameMember(one, listed)) ?? listed),
      ...this.#certified.filter(({ id }) => id >= nextId),
    ];
    this.#cache = { inputs, admitted: { members, known, all, nextId } };
    return this.#cache.admitted;
  }
}

function hasId(records: readonly MemberRecord[], id: number): boolean {
  return records.some((record) => record.id === id);
}

function includes(records: readonly MemberRecord[], wanted: MemberRecord): boolean {
  return records.some((record) => isSameMember(record, wanted));
}
