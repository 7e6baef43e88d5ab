// The format of Raft messages between nodes, version 1. Numbers are big-endian and safe integers.
//
//   message   version (1) ‖ u8 type ‖ u8 flags ‖ u64 each: from, to, term, logTerm, index, commit,
//             vote, rejectHint ‖ u32 length ‖ context ‖ u32 count ‖ entries ‖ snapshot if flagged
//   entry     u8 type ‖ u64 term ‖ u64 index ‖ u32 length ‖ data
//   snapshot  u64 index ‖ u64 term ‖ u8 auto leave ‖ four lists of members ‖ u32 length ‖ data
//   list      u16 count ‖ u64 id each
//
// The encoding is canonical. `decodeMessage` returns undefined for malformed bytes, local message
// types and invalid field values. The caller then closes the connection.
import { type ByteReader, ByteWriter, tryDecode, U64_BYTES } from '../../../core/base/bytes.ts';
import { QedError } from '../../../core/base/errors.ts';
import { checkMembership, type Membership } from '../raft/membership.ts';
import {
  message,
  noBytes,
  SENT_TYPES,
  type Entry,
  type EntryType,
  type Message,
  type MessageType,
  type RaftSnapshot,
} from '../raft/message.ts';
import { MEMBERS_MAX } from './members.ts';

/** Enough for the entries of one message, or for the largest single entry, and the other fields. */
export const MESSAGE_BYTES_MAX = 6 * 1024 * 1024;

const TYPES: readonly MessageType[] = SENT_TYPES;
const VERSION = 1;
const REJECT = 1;
const SNAPSHOT = 2;
const CONTEXT_BYTES_MAX = 64;
const ENTRIES_MAX = 65_536;

const ENTRY_TYPES: readonly EntryType[] = ['EntryNormal', 'EntryConfChange', 'EntryConfChangeV2'];
const HEADER_BYTES = 3 + 8 * U64_BYTES;
const ENTRY_HEAD_BYTES = 1 + 2 * U64_BYTES + 4;

/** Returns undefined for types that never leave a node. */
export function encodeMessage(m: Message): Uint8Array | undefined {
  const type = TYPES.indexOf(m.type);
  if (type < 0) return undefined;
  const out = new ByteWriter(sizeOf(m));
  out.u8(VERSION);
  out.u8(type);
  out.u8((m.reject ? REJECT : 0) | (m.snapshot ? SNAPSHOT : 0));
  for (const value of [m.from, m.to, m.term, m.logTerm, m.index, m.commit, m.vote, m.rejectHint])
    out.u64(value);
  out.sized(m.context);
  out.u32(m.entries.length);
  for (const entry of m.entries) {
    out.u8(ENTRY_TYPES.indexOf(entry.type));
    out.u64(entry.term);
    out.u64(entry.index);
    out.sized(entry.data);
  }
  if (m.snapshot) writeSnapshot(out, m.snapshot);
  return out.finish();
}

export function decodeMessage(bytes: Uint8Array): Message | undefined {
  try {
    return tryDecode(bytes, readMessage);
  } catch (error) {
    // checkMembership throws a QedError for an invalid membership.
    if (error instanceof QedError) return undefined;
    throw error;
  }
}

function readMessage(reader: ByteReader): Message {
  if (reader.u8() !== VERSION) reader.fail('unknown version');
  const type = reader.oneOf(SENT_TYPES);
  const flags = reader.u8();
  if (flags > (REJECT | SNAPSHOT)) reader.fail('unknown flags');
  const from = reader.u64();
  const to = reader.u64();
  const term = reader.u64();
  const logTerm = reader.u64();
  const index = reader.u64();
  const commit = reader.u64();
  const vote = reader.u64();
  const rejectHint = reader.u64();
  const context = readData(reader);
  if (context.length > CONTEXT_BYTES_MAX) reader.fail('context too long');
  const entries = readEntries(reader);
  const hasSnapshot = (flags & SNAPSHOT) !== 0;
  if (hasSnapshot !== (type === 'MsgSnap') || from === 0 || to === 0) reader.fail('invalid header');
  if (type === 'MsgApp' && !areConsecutive(entries, index, logTerm, term)) reader.fail('invalid entries');
  const snapshot = hasSnapshot ? readSnapshot(reader) : undefined;
  const reject = (flags & REJECT) !== 0;
  return message({
    type,
    from,
    to,
    term,
    logTerm,
    index,
    commit,
    vote,
    context,
    entries,
    snapshot,
    reject,
    rejectHint,
  });
}

/** Shares one empty array, so that an empty field does not keep the whole message alive. */
function readData(reader: ByteReader): Uint8Array {
  const length = reader.u32();
  return length === 0 ? noBytes : reader.bytes(length);
}

function readEntries(reader: ByteReader): readonly Entry[] {
  const count = reader.u32();
  if (count > ENTRIES_MAX) reader.fail('too many entries');
  const entries: Entry[] = [];
  for (let at = 0; at < count; at++) {
    const type = reader.oneOf(ENTRY_TYPES);
    entries.push({ type, term: reader.u64(), index: reader.u64(), data: readData(reader) });
  }
  return entries;
}

/** True if indexes are consecutive and terms are non-decreasing and at most the message's term. */
function areConsecutive(entries: readonly Entry[], index: number, logTerm: number, term: number): boolean {
  let before = { index, term: logTerm };
  for (const entry of entries) {
    if (entry.index !== before.index + 1 || entry.term < before.term || entry.term > term) return false;
    before = entry;
  }
  return true;
}

function writeSnapshot(out: ByteWriter, { index, term, membership, data }: RaftSnapshot): void {
  out.u64(index);
  out.u64(term);
  out.u8(membership.autoLeave ? 1 : 0);
  for (const ids of idLists(membership)) {
    out.u16(ids.length);
    for (const id of ids) out.u64(id);
  }
  out.sized(data);
}

function readSnapshot(reader: ByteReader): RaftSnapshot {
  const index = reader.u64();
  const term = reader.u64();
  const autoLeave = reader.u8();
  const lists = [0, 1, 2, 3].map(() => {
    const count = reader.u16();
    if (count > 2 * MEMBERS_MAX) reader.fail('too many members');
    return Array.from({ length: count }, () => reader.u64());
  });
  if (autoLeave > 1 || index === 0) reader.fail('invalid snapshot');
  const [voters = [], votersOutgoing = [], learners = [], learnersNext = []] = lists;
  const membership = { voters, votersOutgoing, learners, learnersNext, autoLeave: autoLeave === 1 };
  const isAscending = idLists(membership).every((ids) =>
    ids.every((id, at) => at === 0 || id > ids[at - 1]!),
  );
  if (!isAscending || idLists(membership).some((ids) => ids[0] === 0)) reader.fail('invalid member ids');
  return { index, term, membership: checkMembership(membership), data: readData(reader) };
}

function idLists({ voters, votersOutgoing, learners, learnersNext }: Membership): (readonly number[])[] {
  return [voters, votersOutgoing, learners, learnersNext];
}

/** Excludes the rare snapshot, for which the buffer grows. */
function sizeOf({ context, entries }: Message): number {
  let size = HEADER_BYTES + 4 + context.length + 4;
  for (const { data } of entries) size += ENTRY_HEAD_BYTES + data.length;
  return size;
}
