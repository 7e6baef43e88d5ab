// Decides what a node does when a join address answers with the signing key. No I/O.
//
// Two lone nodes never both yield. They rank each other by the same order, a node's rank only rises
// while it runs, and a node that has yielded answers no more questions.
import { z } from 'zod';
import { MEMBERS_MAX } from '../../../consensus/peers/members.ts';

const member = z.object({
  nodeId: z.string(),
  /** The node's public key, in hex. Only the key identifies a node, because IDs are reused. */
  nodeKey: z.string(),
});

export const clusterDescription = z.object({
  origin: z.string(),
  engine: z.string(),
  /** The node that gives the description. */
  self: member,
  members: z
    .array(member)
    .min(1)
    .max(2 * MEMBERS_MAX),
  /** True if a majority has just confirmed that these are still the members. */
  hasQuorum: z.boolean(),
  hasJoinAddresses: z.boolean(),
  hasClientEvents: z.boolean(),
  /** The time of version 0, and its salted header digest in hex, which identifies the history. */
  firstEntry: z.union([z.object({ time: z.int(), digest: z.string() }), z.enum(['none', 'unreadable'])]),
});

/** What a node says about its cluster and its log. */
export type ClusterDescription = z.output<typeof clusterDescription>;

/** Why a node yields. */
export type Reason = 'several-members' | 'no-client-events' | 'younger' | 'tie';

export type Verdict =
  /** The answer does not show another cluster. */
  | { readonly kind: 'ignore' }
  /** The node keeps running, and fails its health. The other node yields if it asks in turn. */
  | { readonly kind: 'stay' }
  /** Like `stay`, but the other node does not yield either. */
  | { readonly kind: 'undecided' }
  | { readonly kind: 'yield'; readonly reason: Reason };

export function judge(own: ClusterDescription, other: ClusterDescription): Verdict {
  if (lists(other, own.self) || lists(own, other.self)) return { kind: 'ignore' };
  // A member that was removed while it was down still lists the members of that time.
  if (!other.hasQuorum && !showsAnotherHistory(own, other)) return { kind: 'ignore' };
  const reason = reasonToYield(own, other);
  if (reason) return { kind: 'yield', reason };
  return { kind: reasonToYield(other, own) ? 'stay' : 'undecided' };
}

export function lists({ members }: Pick<ClusterDescription, 'members'>, node: { nodeKey: string }): boolean {
  return members.some(({ nodeKey }) => nodeKey === node.nodeKey);
}

function showsAnotherHistory(own: ClusterDescription, other: ClusterDescription): boolean {
  if (typeof other.firstEntry === 'string' || own.firstEntry === 'unreadable') return false;
  return own.firstEntry === 'none' || own.firstEntry.digest !== other.firstEntry.digest;
}

function reasonToYield(own: ClusterDescription, other: ClusterDescription): Reason | undefined {
  if (own.members.length > 1) return undefined;
  if (other.members.length > 1) return 'several-members';
  if (own.hasClientEvents !== other.hasClientEvents)
    return own.hasClientEvents ? undefined : 'no-client-events';
  const ages = comparableAges(own.firstEntry, other.firstEntry);
  if (!ages) return undefined;
  if (ages.own !== ages.other) return ages.own > ages.other ? 'younger' : undefined;
  // A node without join addresses never asks, so only the other one can yield.
  if (own.hasJoinAddresses !== other.hasJoinAddresses) return own.hasJoinAddresses ? 'tie' : undefined;
  return own.self.nodeKey > other.self.nodeKey ? 'tie' : undefined;
}

type FirstEntry = ClusterDescription['firstEntry'];

/**
 * The times at which both logs began. Undefined if these cannot tell which log is the stray: one is
 * unknown, or the logs share their beginning and have parted later.
 */
function comparableAges(own: FirstEntry, other: FirstEntry): { own: number; other: number } | undefined {
  if (own === 'unreadable' || other === 'unreadable') return undefined;
  if (own !== 'none' && other !== 'none' && own.digest === other.digest) return undefined;
  return { own: own === 'none' ? Infinity : own.time, other: other === 'none' ? Infinity : other.time };
}
