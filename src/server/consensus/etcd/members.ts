// The members in the latest view of etcd, with what this node knows of them from its connections.
import { type MemberRecord } from '../peers/members.ts';
import { type Transport } from '../peers/transport.ts';
import { type MemberStatus } from '../cluster-engine.ts';
import { leaderName } from './leader-lease.ts';
import { votersOf, type ClusterView } from './cluster-view.ts';
import { call } from '../peers/peer-call.ts';
import { ENGINE_API } from '../peers/engine-api.ts';

export function createMembers(
  ownId: number,
  view: () => ClusterView | undefined,
  transport: () => Transport,
) {
  /** Applied index of each peer, by numeric id. */
  const positions = new Map<number, number>();
  const known = (): readonly MemberRecord[] => view()?.members ?? [];
  const peers = () =>
    known()
      .filter(({ id }) => id !== ownId)
      .map((member) => transport().peer(member));

  function voters(): readonly MemberRecord[] {
    const latest = view();
    return latest ? votersOf(latest) : [];
  }

  /** Fetches each peer's applied index for status output. Runs only on the leader. */
  function fetchPositions(): void {
    for (const member of known()) {
      if (member.id === ownId || !transport().isConnected(member.id)) continue;
      call(transport().peer(member), ENGINE_API.position, {}).then(
        (position) => void positions.set(member.id, position ?? 0),
        () => positions.delete(member.id),
      );
    }
  }

  function statuses(ownApplied: number): readonly MemberStatus[] {
    const leader = leaderName(view()?.leader);
    return known().map((member) => ({
      ...member,
      isVoter: true,
      isLeader: member.nodeId === leader,
      roundTripMs: member.id === ownId ? undefined : transport().roundTripMs(member.id),
      isIncompatible: transport().isIncompatible(member.id),
      matchIndex: member.id === ownId ? ownApplied : positions.get(member.id),
    }));
  }

  return { known, peers, voters, statuses, fetchPositions, leaderName: () => leaderName(view()?.leader) };
}
