// The members of a cluster, the changes to them, and the encoding of a change in the log.
import { ByteWriter, tryDecode, type ByteReader } from '../../../core/base/bytes.ts';

export const MAX_MEMBERS = 31;

/** The ids of the members. Both lists ascend and are disjoint. A membership is never mutated. */
export interface Membership {
  readonly voters: readonly number[];
  readonly learners: readonly number[];
}

export const NO_MEMBERS: Membership = { voters: [], learners: [] };

/**
 * A membership change. Only the member `id` can gain or lose a vote, so no change alters two
 * voters (M1). `data` is the member's record, which is opaque and may be empty.
 */
export type Change =
  | {
      readonly kind: 'addLearner' | 'promote' | 'remove' | 'update';
      readonly id: number;
      readonly data: Uint8Array;
    }
  | {
      /** Removes the member `id`, and adds `successor` as a learner. */
      readonly kind: 'replace';
      readonly id: number;
      readonly successor: number;
      readonly data: Uint8Array;
    };

/** True for a voter or a learner. */
export function isMember(membership: Membership, id: number): boolean {
  return membership.voters.includes(id) || membership.learners.includes(id);
}

/** True if `count` voters are more than half of all voters. */
export function isMajority(membership: Membership, count: number): boolean {
  return 2 * count > membership.voters.length;
}

/**
 * The membership after a change. The function accepts every change, because a committed entry
 * cannot be refused. The leader asks `isSensibleChange` before it appends one.
 */
export function applyChange(membership: Membership, change: Change): Membership {
  switch (change.kind) {
    case 'addLearner':
      return withLearner(membership, change.id);
    case 'promote': {
      const { voters, learners } = without(membership, change.id);
      return { voters: inserted(voters, change.id), learners };
    }
    case 'remove':
      return without(membership, change.id);
    case 'replace':
      return withLearner(without(membership, change.id), change.successor);
    case 'update':
      return membership;
  }
}

/** True if a leader with this membership may append the change (M3). */
export function isSensibleChange(membership: Membership, change: Change): boolean {
  const isNew = (id: number): boolean => Number.isSafeInteger(id) && id > 0 && !isMember(membership, id);
  const { voters, learners } = applyChange(membership, change);
  if (voters.length === 0 || voters.length + learners.length > MAX_MEMBERS) return false;
  switch (change.kind) {
    case 'addLearner':
      return isNew(change.id);
    case 'promote':
      return membership.learners.includes(change.id);
    case 'replace':
      return isMember(membership, change.id) && isNew(change.successor);
    case 'remove':
    case 'update':
      return isMember(membership, change.id);
  }
}

function without({ voters, learners }: Membership, id: number): Membership {
  return {
    voters: voters.filter((other) => other !== id),
    learners: learners.filter((other) => other !== id),
  };
}

function withLearner(membership: Membership, id: number): Membership {
  if (isMember(membership, id)) return membership;
  return { voters: membership.voters, learners: inserted(membership.learners, id) };
}

function inserted(ids: readonly number[], id: number): number[] {
  return [...ids, id].sort((a, b) => a - b);
}

/** The kinds of step, in the order of their codes on disk. */
const STEP_KINDS = ['promote', 'remove', 'update', 'addLearner'] as const;

/** The data of a change's entry. The contract gives the format, under "Changes on disk". */
export function encodeChange(change: Change): Uint8Array {
  const writer = new ByteWriter().u8(0);
  if (change.kind === 'replace') {
    writer.u16(2).u8(STEP_KINDS.indexOf('remove')).u64(change.id);
    writer.u8(STEP_KINDS.indexOf('addLearner')).u64(change.successor);
  } else {
    writer.u16(1).u8(STEP_KINDS.indexOf(change.kind)).u64(change.id);
  }
  return writer.bytes(change.data).finish();
}

/** The change that `bytes` encode, or undefined if they encode none. Its data is a view of them. */
export function decodeChange(bytes: Uint8Array): Change | undefined {
  return tryDecode(bytes, (reader): Change => {
    if (reader.u8() !== 0) reader.fail('unknown format');
    const count = reader.u16();
    const { kind, id } = readStep(reader);
    if (count === 1) return { kind, id, data: reader.rest() };
    const second = readStep(reader);
    if (count !== 2 || kind !== 'remove' || second.kind !== 'addLearner' || second.id === id) {
      reader.fail('the steps are not a replacement');
    }
    return { kind: 'replace', id, successor: second.id, data: reader.rest() };
  });
}

function readStep(reader: ByteReader): { kind: (typeof STEP_KINDS)[number]; id: number } {
  const kind = reader.oneOf(STEP_KINDS);
  const id = reader.u64();
  return id > 0 ? { kind, id } : reader.fail('an id is 0');
}
