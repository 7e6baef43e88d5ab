// Text descriptions of trace events, for screen readers and the event list.
import { type MessageEvent, type StateEvent, type TraceEvent } from '../../server/consensus/trace/format.ts';
import { formatCount } from '../shared/format.ts';
import { type ClusterView, type NodeView } from './cluster-view.ts';

const MESSAGES: Readonly<Record<MessageEvent['type'], (m: MessageEvent) => string>> = {
  ForwardRecord: () => 'forwards a record',
  AppendEntries: ({ entries, index }) =>
    entries === 0
      ? 'sends the commit index'
      : `sends ${formatCount(entries, 'entry', 'entries')} after ${index}`,
  AppendEntriesResponse: ({ index, reject }) =>
    reject ? 'refuses entries that do not continue its log' : `acknowledges entries up to ${index}`,
  RequestVote: ({ term }) => `requests a vote in term ${term}`,
  RequestVoteResponse: ({ term, reject }) =>
    `${reject ? 'rejects the vote' : 'grants the vote'} in term ${term}`,
  PreVote: ({ term }) => `requests a pre-vote for term ${term + 1}`,
  PreVoteResponse: ({ reject }) => (reject ? 'rejects the pre-vote' : 'grants the pre-vote'),
  InstallSnapshot: ({ index }) => `sends a Raft snapshot up to ${index}`,
  Heartbeat: () => 'sends a heartbeat',
  HeartbeatResponse: ({ index, reject }) =>
    reject ? `does not have entry ${index}` : 'acknowledges the heartbeat',
  ReadIndex: () => 'requests a read index',
  ReadIndexResponse: ({ index }) => `returns read index ${index}`,
  TimeoutNow: () => 'transfers leadership',
  StaleTerm: ({ term }) => `answers that term ${term} has begun`,
};
const LIVES = { running: 'is running', paused: 'is paused', down: 'is down' } as const;

function describeMessage(message: MessageEvent): string {
  const text = `${message.from} to ${message.to}: ${MESSAGES[message.type](message)}`;
  return message.kind === 'lost' ? `${text} (lost)` : text;
}

/** Undefined for routine messages, and for deliveries, whose send is already described. */
export function describeEvent(event: TraceEvent, before: ClusterView): string | undefined {
  switch (event.kind) {
    case 'received':
      return undefined;
    case 'sent':
    case 'lost':
      return /Heartbeat|ReadIndex/.test(event.type) && !event.reject ? undefined : describeMessage(event);
    case 'add':
      return `${event.node} receives ${formatCount(event.events, 'event')} from a ${event.by}`;
    case 'life':
      if (before.nodes.some(({ name, life }) => name === event.node && life === event.is)) return undefined;
      return `${event.node} ${LIVES[event.is]}`;
    case 'link':
      return `link from ${event.from} to ${event.to} is ${event.isCut ? 'cut' : 'restored'}`;
    case 'note':
      return event.text;
    case 'state':
      return describeState(event, before);
  }
}

/** Undefined if the node's role and leader are unchanged. */
function describeState({ node, role, term, leader }: StateEvent, before: ClusterView): string | undefined {
  const known = before.nodes.find(({ name }) => name === node);
  // The initial state is not a transition.
  if (!known?.isKnown || (known.role === role && known.leader === leader)) return undefined;
  if (role === 'leader') return `${node} becomes leader in term ${term}`;
  if (role === 'candidate') return `${node} starts an election`;
  return leader === null ? undefined : `${node} follows ${leader} in term ${term}`;
}

export function describeRole({ life, role, isKnown }: NodeView): string {
  if (life !== 'running') return life;
  if (!isKnown) return 'not seen yet';
  return role;
}

export function describeNode(node: NodeView): string {
  const { name, term, last, committed } = node;
  return `${name}: ${describeRole(node)}, term ${term}, ${formatCount(last, 'entry', 'entries')}, ${committed} committed`;
}
