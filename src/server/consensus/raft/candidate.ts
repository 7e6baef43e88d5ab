// Candidate and pre-candidate handlers for messages of the current term.
import { broadcastAppend } from './append.ts';
import { campaign, countVote } from './campaign.ts';
import { handleLeaderMessage } from './follower.ts';
import { NONE, type Message } from './message.ts';
import { type Handlers, type Raft } from './raft.ts';
import { becomeFollower, becomeLeader } from './roles.ts';

export const candidateHandlers: Handlers = {
  MsgApp: yieldToLeader,
  MsgHeartbeat: yieldToLeader,
  MsgSnap: yieldToLeader,
  MsgVoteResp: handleVoteResponse,
  MsgPreVoteResp: handleVoteResponse,
};

/** Another node has won this term. */
function yieldToLeader(raft: Raft, m: Message): void {
  becomeFollower(raft, m.term, m.from);
  handleLeaderMessage(raft, m);
}

function handleVoteResponse(raft: Raft, m: Message): void {
  // A late response to the pre-vote must not count in the election.
  if (m.type !== (raft.role === 'pre-candidate' ? 'MsgPreVoteResp' : 'MsgVoteResp')) return;
  const result = countVote(raft, m);
  if (result === 'VoteLost') becomeFollower(raft, raft.term, NONE);
  if (result !== 'VoteWon') return;
  if (raft.role === 'pre-candidate') {
    campaign(raft, 'election');
  } else {
    becomeLeader(raft);
    broadcastAppend(raft);
  }
}
