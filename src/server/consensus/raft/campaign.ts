// Elections: requesting, granting and counting votes. With pre-vote, a preliminary round checks
// whether the node could win, without changing any term or vote.
import { assert } from '../../../core/base/errors.ts';
import { noBytes, NONE, type Message } from './message.ts';
import { voteResult, voterIds, type VoteResult } from './quorum.ts';
import { isPromotable, send, type Raft } from './raft.ts';
import { becomeCandidate, becomePreCandidate } from './roles.ts';

/** A `transfer` is initiated by the leader, so voters ignore its lease. */
export type CampaignKind = 'pre-election' | 'election' | 'transfer';

const transferContext = new TextEncoder().encode('CampaignTransfer');

export function isTransfer(m: Message): boolean {
  return m.context.length === transferContext.length && m.context.every((b, at) => b === transferContext[at]);
}

/** Starts an election, unless this node is leader already or must not become leader now. */
export function startCampaign(raft: Raft, kind: CampaignKind): void {
  if (raft.role !== 'leader' && isPromotable(raft) && !hasUnappliedConfChange(raft)) campaign(raft, kind);
}

/** While a committed membership change is unapplied, the local voter set is stale. */
function hasUnappliedConfChange(raft: Raft): boolean {
  const { log } = raft;
  for (let from = log.applied + 1; from <= log.committed;) {
    const page = log.slice(from, log.committed + 1, raft.options.maxApplyingSize);
    const last = page?.at(-1);
    assert(page !== undefined && last !== undefined, `entry ${from} was compacted before it was applied`);
    if (page.some((entry) => entry.type !== 'EntryNormal')) return true;
    from = last.index + 1;
  }
  return false;
}

export function campaign(raft: Raft, kind: CampaignKind): void {
  if (kind === 'pre-election') becomePreCandidate(raft);
  else becomeCandidate(raft);
  const type = kind === 'pre-election' ? 'MsgPreVote' : 'MsgVote';
  // A pre-vote carries the term of the prospective election.
  const term = kind === 'pre-election' ? raft.term + 1 : raft.term;
  const last = raft.log.last();
  const context = kind === 'transfer' ? transferContext : noBytes;
  for (const to of voterIds(raft.membership)) {
    if (to === raft.id) {
      // The node's own vote counts only when it is on disk, like every vote.
      send(raft, { type: `${type}Resp`, to, term });
      continue;
    }
    send(raft, { type, to, term, index: last.index, logTerm: last.term, context });
  }
}

/**
 * Handles a vote or pre-vote request. Learners also vote: one may have been promoted without having
 * applied the change, and be needed for quorum.
 */
export function handleVoteRequest(raft: Raft, m: Message): void {
  const type = m.type === 'MsgVote' ? 'MsgVoteResp' : 'MsgPreVoteResp';
  const free =
    raft.vote === m.from ||
    (raft.vote === NONE && raft.lead === NONE) ||
    (m.type === 'MsgPreVote' && m.term > raft.term);
  if (!free || !raft.log.isUpToDate({ term: m.logTerm, index: m.index })) {
    send(raft, { type, to: m.from, term: raft.term, reject: true });
    return;
  }
  // Echo the request's term. A pre-vote response with the local term would be dropped as stale.
  send(raft, { type, to: m.from, term: m.term });
  if (m.type === 'MsgVote') {
    raft.electionElapsed = 0;
    raft.vote = m.from;
    raft.emit({ type: 'vote-granted', candidate: m.from, term: m.term });
  }
}

/** Counts a vote. Only the first vote of each voter counts. */
export function countVote(raft: Raft, m: Message): VoteResult {
  const { votes } = raft;
  if (!votes.has(m.from)) votes.set(m.from, !m.reject);
  return voteResult(raft.membership, votes);
}
