// Tracks the verified head of one log. Like the Raft core, it does no I/O: a driver submits heads
// whose signatures it has checked, fetches proofs, and persists the result before acting on it.
//
// A pending head leaves only when it is proven consistent or forked. Responses are unsigned, so an
// invalid proof is not a fork: the head stays pending, and becomes overdue.
import { assert } from '../base/errors.ts';
import { type Checkpoint } from '../crypto/checkpoint.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { provePrefix } from './prefix-proof.ts';
import { ONE_KEY, relate } from './relate.ts';

type Tree = Pick<Checkpoint, 'size' | 'root'>;

export interface Pair<Head> {
  readonly older: Head;
  readonly newer: Head;
}

/** States that the first `older.size` entries of `newer` have the root `startRoot`, if any. */
export interface Proof<Head> extends Pair<Head> {
  readonly startRoot: Uint8Array | null;
  readonly hashes: readonly Uint8Array[];
}

interface Offer<Head> {
  readonly head: Head;
  /** When the head was received. */
  readonly at: number;
  /** A tree that the caller has already proven the head to extend, as a receipt does. */
  readonly prefix?: Tree | undefined;
}

export type Input<Head> =
  | ({ readonly kind: 'head' } & Offer<Head>)
  | ({ readonly kind: 'proof' } & Proof<Head>);

export interface HeadState<Head> {
  /** The limit on `recent` and on `pending`. */
  readonly capacity: number;
  readonly verified: Head | undefined;
  /** Prefixes of the verified head, which need no further proof. */
  readonly recent: readonly Head[];
  readonly pending: readonly { readonly head: Head; readonly since: number }[];
}

export type Step<Head> = { readonly state: HeadState<Head> } & (
  | { readonly outcome: 'consistent'; readonly head: Head }
  | { readonly outcome: 'forked'; readonly fork: Proof<Head> }
  /** `refused`: the queue is full. A proof still settles the head, but nothing else records it. */
  | { readonly outcome: 'pending' | 'refused' }
  /** `unrelated`: the proof is valid, but does not involve the verified head. */
  | { readonly outcome: 'invalid' | 'unrelated' }
);

export function initialState<Head extends Checkpoint>(capacity: number, verified?: Head): HeadState<Head> {
  const recent = verified ? [verified] : [];
  return { capacity, verified, recent, pending: [] };
}

export function step<Head extends Checkpoint>(
  state: HeadState<Head>,
  input: Input<Head>,
  hash: Hash,
): Step<Head> {
  const heads = input.kind === 'head' ? [input.head] : [input.older, input.newer];
  const { origin } = state.verified ?? heads[0]!;
  assert(
    heads.every((head) => head.origin === origin && head.size > 0),
    'a tracker follows the non-empty trees of one log',
  );
  return input.kind === 'head' ? applyHead(state, input) : applyProof(state, input, hash);
}

/** The verified head of that size, if it is still cached. */
export function verifiedAt<Head extends Checkpoint>(
  { verified, recent }: HeadState<Head>,
  size: number,
): Head | undefined {
  if (!verified || size > verified.size) return undefined;
  return size === verified.size ? verified : recent.findLast((head) => head.size === size);
}

/** The largest size that is signed and not refuted. */
export function signedSize({ verified, pending }: HeadState<Checkpoint>): number {
  return Math.max(verified?.size ?? 0, ...pending.map(({ head }) => head.size));
}

export function pairOf<Head extends Checkpoint>(one: Head, other: Head): Pair<Head> {
  return one.size <= other.size ? { older: one, newer: other } : { older: other, newer: one };
}

export function isSameTree(one: Tree, other: Tree | undefined): boolean {
  return one.size === other?.size && equalBytes(one.root, other.root);
}

function applyHead<Head extends Checkpoint>(state: HeadState<Head>, offer: Offer<Head>): Step<Head> {
  const { head, prefix } = offer;
  const { verified, pending } = state;
  const known = verifiedAt(state, head.size);
  const rival = known ?? pending.find((one) => one.head.size === head.size)?.head;
  if (rival && relate(ONE_KEY, rival, head).kind === 'forked')
    return forked(state, { older: rival, newer: head, startRoot: head.root, hashes: [] });
  if (known || !verified || (head.size > verified.size && isSameTree(verified, prefix)))
    return accepted(state, head);
  // A repeated head must not postpone the time at which it becomes overdue.
  if (rival) return { state, outcome: 'pending' };
  if (pending.length >= state.capacity) return { state, outcome: 'refused' };
  return { state: { ...state, pending: [...pending, { head, since: offer.at }] }, outcome: 'pending' };
}

/**
 * Applies a consistency proof. Any two heads can prove a fork, because a log that was rolled back
 * has no proof for the verified head.
 */
function applyProof<Head extends Checkpoint>(
  state: HeadState<Head>,
  proof: Proof<Head>,
  hash: Hash,
): Step<Head> {
  const { older, newer, startRoot, hashes } = proof;
  const proven = provePrefix(hash, { size: older.size, root: startRoot ?? older.root }, newer, hashes);
  const { kind } = relate(ONE_KEY, older, newer, proven);
  if (kind === 'forked') return forked(state, { older, newer, ...proven });
  if (kind !== 'extends') return { state, outcome: 'invalid' };
  if (isSameTree(older, state.verified)) return accepted(state, newer);
  if (isSameTree(newer, state.verified)) return accepted(state, older);
  // The proof settles nothing: both branches of a fork can extend an earlier verified head.
  return { state, outcome: 'unrelated' };
}

function accepted<Head extends Checkpoint>(state: HeadState<Head>, head: Head): Step<Head> {
  const verified = state.verified && state.verified.size >= head.size ? state.verified : head;
  const recent = verifiedAt(state, head.size) ? state.recent : [...state.recent, head].slice(-state.capacity);
  const pending = state.pending.filter((one) => !isSameTree(one.head, head));
  return { state: { ...state, verified, recent, pending }, outcome: 'consistent', head };
}

function forked<Head extends Checkpoint>(state: HeadState<Head>, fork: Proof<Head>): Step<Head> {
  const pending = state.pending.filter(
    ({ head }) => !isSameTree(head, fork.older) && !isSameTree(head, fork.newer),
  );
  return { state: { ...state, pending }, outcome: 'forked', fork };
}
