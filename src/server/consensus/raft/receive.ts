// Which messages count, by their term and their sender, and which rule handles each.
import { send, type Context } from './actions.ts';
import { onPreVote, onRequestVote, onVoteResponse } from './election.ts';
import { onAppendEntries, onHeartbeat, onInstallSnapshot } from './follower.ts';
import { isMember } from './membership.ts';
import type {
  AppendEntries,
  AppendEntriesResponse,
  ForwardRecord,
  Heartbeat,
  HeartbeatResponse,
  InstallSnapshot,
  Message,
  ReadIndex,
  TimeoutNow,
} from './messages.ts';
import { onForwardRecord } from './proposals.ts';
import { startRead } from './reads.ts';
import { onAppendEntriesResponse, onHeartbeatResponse } from './responses.ts';
import { becomeFollower } from './roles.ts';
import { leaderOf } from './state.ts';
import { handOverIfReady, onTimeoutNow } from './transfer.ts';

/** Handles a message from the network. */
export function receive(context: Context, message: Message): void {
  const { state } = context;
  const { from } = message;
  if (message.to !== state.id || from === state.id) return;
  switch (message.type) {
    case 'AppendEntries':
    case 'Heartbeat':
    case 'InstallSnapshot':
    case 'TimeoutNow':
      if (message.term < state.currentTerm) sendStaleTerm(context, from);
      else receiveFromLeader(context, message);
      return;
    case 'PreVote':
    case 'RequestVote':
      if (message.term < state.currentTerm) sendStaleTerm(context, from);
      else if (message.type === 'PreVote') onPreVote(context, message);
      else onRequestVote(context, message);
      return;
    case 'PreVoteResponse':
    case 'RequestVoteResponse':
      if (message.term === state.currentTerm) onVoteResponse(context, message);
      return;
    case 'AppendEntriesResponse':
    case 'HeartbeatResponse':
      if (message.term === state.currentTerm) receiveAsLeader(context, message);
      return;
    case 'ForwardRecord':
    case 'ReadIndex':
      receiveAsLeader(context, message);
      return;
    case 'ReadIndexResponse':
      context.actions.push({ type: 'answerRead', readId: message.readId, readIndex: message.readIndex });
      return;
    case 'StaleTerm':
      // The term of a removed node does not matter (E7).
      if (message.term > state.currentTerm && isMember(state.membership, from))
        becomeFollower(context, message.term);
      return;
  }
}

function sendStaleTerm(context: Context, to: number): void {
  send(context, { type: 'StaleTerm', from: context.state.id, to, term: context.state.currentTerm });
}

function receiveFromLeader(
  context: Context,
  message: AppendEntries | Heartbeat | InstallSnapshot | TimeoutNow,
): void {
  const { state } = context;
  const { from, term } = message;
  // A leader yields only to a member (E7). If a non-member really leads, the members say so.
  if (state.role.kind === 'leader' && !isMember(state.membership, from)) return;
  // A term has one leader, so no honest member gets here with another.
  if (term === state.currentTerm && (leaderOf(state) ?? from) !== from) return;

  const { role } = state;
  const isKnown = term === state.currentTerm && role.kind === 'follower' && role.leaderId === from;
  const follower = isKnown ? role : becomeFollower(context, term, from);
  state.idleTicks = 0;
  if (message.type === 'AppendEntries') onAppendEntries(context, follower, message);
  else if (message.type === 'Heartbeat') onHeartbeat(context, follower, message);
  else if (message.type === 'InstallSnapshot') onInstallSnapshot(context, follower, message);
  else onTimeoutNow(context, follower, message);
}

function receiveAsLeader(
  context: Context,
  message: AppendEntriesResponse | HeartbeatResponse | ForwardRecord | ReadIndex,
): void {
  const leader = context.state.role;
  if (leader.kind !== 'leader') return;
  const peer = leader.peers.get(message.from);
  if (peer === undefined) return;
  if (message.type === 'ForwardRecord') {
    onForwardRecord(context, leader, peer, message.record);
  } else if (message.type === 'ReadIndex') {
    startRead(context, leader, peer.id, message.readId);
  } else {
    if (message.type === 'HeartbeatResponse') onHeartbeatResponse(context, leader, peer, message);
    else onAppendEntriesResponse(context, leader, peer, message);
    handOverIfReady(context, leader, peer);
  }
}
