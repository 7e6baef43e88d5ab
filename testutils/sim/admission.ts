// Peer admission of a simulated member. The rules are the real ones. Connections, certificates and
// rollback handshakes are direct calls, which succeed if the peer is running and admits the caller.
import { type Clock } from '../../src/core/base/clock.ts';
import { type ReplicatedLog } from '../../src/server/consensus/embedded/replicated-log.ts';
import { PeerDirectory } from '../../src/server/consensus/peers/peer-directory.ts';
import { mayParticipate } from '../../src/server/runtime/safety/disk-rollback-detector.ts';
import { type MemberRecord } from '../../src/server/consensus/peers/members.ts';
import { leaderOf } from '../../src/server/consensus/raft/state.ts';

export interface AdmissionOptions {
  readonly record: MemberRecord;
  readonly log: ReplicatedLog;
  readonly clock: Clock;
  readonly electionTicks: number;
  readonly isNew: boolean;
  /** Undefined while the member is down. */
  readonly peer: (id: number) => Admission | undefined;
}

const PING_MS = 1_000;

export class Admission {
  readonly directory: PeerDirectory;
  readonly #options: AdmissionOptions;
  readonly #responded = new Set<string>();
  participates: boolean;

  constructor(options: AdmissionOptions) {
    const { log, electionTicks } = options;
    this.#options = options;
    this.directory = new PeerDirectory({
      local: log.memberState,
      leader: () => leaderOf(log.driver.state),
      electionTicks,
    });
    this.participates = options.isNew;
    this.#ping(0);
  }

  /** Returns the peer if this member has its address and is admitted. */
  connect(id: number): Admission | undefined {
    const { record } = this.#options;
    const peer = this.#options.peer(id);
    if (!peer || !this.directory.connectable().some((member) => member.id === id)) return undefined;
    peer.directory.addCertified(record);
    return peer.directory.callersOf(record.nodeKey).some(({ role }) => role !== 'removed') ? peer : undefined;
  }

  /** True if the peer answers every call of this member, which it does not for a guest. */
  mayFetchFrom(id: number): boolean {
    const callers = this.connect(id)?.directory.callersOf(this.#options.record.nodeKey) ?? [];
    return callers.some(({ role }) => role === 'member');
  }

  #ping(waitedMs: number): void {
    const { directory } = this;
    const { record, clock } = this.#options;
    for (const { id, nodeId } of directory.peers()) {
      const peer = this.connect(id);
      if (!peer) continue;
      this.#responded.add(nodeId);
      if (directory.mayBeStale() && this.mayFetchFrom(id))
        directory.addReport(peer.#options.record, peer.#options.log.memberState());
    }
    const cluster = { ownId: record.id, peers: directory.peers(), voters: directory.voters() };
    this.participates ||= mayParticipate({ ...cluster, responded: this.#responded, waitedMs });
    clock.after(PING_MS, () => this.#ping(waitedMs + PING_MS));
  }
}
