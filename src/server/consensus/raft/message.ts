// Raft data types: entries, messages and persistent state. All numbers are safe integers. Node ids
// are positive; 0 means none.
import type { Membership } from './membership.ts';

export const NONE = 0;
/** With `asyncStorageWrites`, the targets of local messages to storage and to the state machine. */
export const appendThread = -1;
export const applyThread = -2;

export const noBytes = new Uint8Array(0);

/**
 * `EntryConfChange` holds exactly one membership change and no transition. `EntryConfChangeV2` can
 * hold several, and a transition.
 */
export type EntryType = 'EntryNormal' | 'EntryConfChange' | 'EntryConfChangeV2';

export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly type: EntryType;
  readonly data: Uint8Array;
}

/** This state must be on disk before the node sends anything that depends on it. */
export interface HardState {
  readonly term: number;
  readonly vote: number;
  readonly commit: number;
}

/** The state machine as of `index`. `data` is opaque to Raft. */
export interface RaftSnapshot {
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
  readonly data: Uint8Array;
}

/**
 * Peer message types. The array index is the wire value (message-codec.ts), so add new types at the
 * end.
 */
export const SENT_TYPES = [
  'MsgApp',
  'MsgAppResp',
  'MsgVote',
  'MsgVoteResp',
  'MsgPreVote',
  'MsgPreVoteResp',
  'MsgHeartbeat',
  'MsgHeartbeatResp',
  'MsgSnap',
  'MsgTimeoutNow',
  'MsgReadIndex',
  'MsgReadIndexResp',
  'MsgTransferLeader',
  'MsgProp',
] as const;

/** Local message types, which must be rejected if received from a peer. */
const LOCAL_TYPES = [
  'MsgHup',
  'MsgBeat',
  'MsgUnreachable',
  'MsgSnapStatus',
  'MsgCheckQuorum',
  'MsgStorageAppend',
  'MsgStorageAppendResp',
  'MsgStorageApply',
  'MsgStorageApplyResp',
] as const;

export type SentType = (typeof SENT_TYPES)[number];
export type MessageType = SentType | (typeof LOCAL_TYPES)[number] | 'MsgForgetLeader';

/**
 * All message types share one shape, so that a transport needs only one codec. Unused fields are
 * zero or empty.
 */
export interface Message {
  readonly type: MessageType;
  readonly to: number;
  readonly from: number;
  /** 0 if the message belongs to no term: a proposal, or a message from this node to itself. */
  readonly term: number;
  readonly logTerm: number;
  readonly index: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
  readonly vote: number;
  readonly snapshot: RaftSnapshot | undefined;
  readonly reject: boolean;
  readonly rejectHint: number;
  readonly context: Uint8Array;
  /** Messages to deliver once the write completes. Only set on local storage messages. */
  readonly responses: readonly Message[];
}

export type MessageFields = Partial<Message> & Pick<Message, 'type'>;

const noEntries: readonly Entry[] = [];
const noMessages: readonly Message[] = [];

/**
 * Sets every field by name. Thousands of messages are made each second, and objects of one fixed
 * shape are cheap.
 */
export function message(fields: MessageFields, from = fields.from, term = fields.term): Message {
  return {
    type: fields.type,
    to: fields.to ?? NONE,
    from: from ?? NONE,
    term: term ?? 0,
    logTerm: fields.logTerm ?? 0,
    index: fields.index ?? 0,
    entries: fields.entries ?? noEntries,
    commit: fields.commit ?? 0,
    vote: fields.vote ?? NONE,
    snapshot: fields.snapshot,
    reject: fields.reject ?? false,
    rejectHint: fields.rejectHint ?? 0,
    context: fields.context ?? noBytes,
    responses: fields.responses ?? noMessages,
  };
}

export const isLocalTarget = (id: number): boolean => id === appendThread || id === applyThread;

const local: ReadonlySet<MessageType> = new Set(LOCAL_TYPES);
export const isLocal = (type: MessageType): boolean => local.has(type);

const responses: ReadonlySet<MessageType> = new Set<MessageType>([
  'MsgAppResp',
  'MsgVoteResp',
  'MsgHeartbeatResp',
  'MsgUnreachable',
  'MsgReadIndexResp',
  'MsgPreVoteResp',
  'MsgStorageAppendResp',
  'MsgStorageApplyResp',
]);

export const isResponse = (type: MessageType): boolean => responses.has(type);

/** Total data bytes, as counted by the uncommitted size limit. */
export function payloadSize(entries: readonly Entry[]): number {
  let size = 0;
  for (const entry of entries) size += entry.data.length;
  return size;
}

/** Encoded size including tags and varints, as counted by all other size limits. */
export function entrySize(entry: Entry): number {
  const data = entry.data.length;
  return 4 + varintSize(entry.term) + varintSize(entry.index) + (data > 0 ? 1 + varintSize(data) + data : 0);
}

export function entriesSize(entries: readonly Entry[]): number {
  let size = 0;
  for (const entry of entries) size += entrySize(entry);
  return size;
}

/**
 * The longest prefix of the entries that fits into `maxSize`, but at least one. Otherwise an entry
 * above the limit could never be sent.
 */
export function limitSize(entries: readonly Entry[], maxSize: number): readonly Entry[] {
  if (maxSize === Infinity) return entries;
  let size = 0;
  for (let at = 0; at < entries.length; at += 1) {
    size += entrySize(entries[at]!);
    if (size > maxSize && at > 0) return entries.slice(0, at);
  }
  return entries;
}

function varintSize(value: number): number {
  let size = 1;
  for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) size += 1;
  return size;
}
