// Decides whether a history extends a checkpoint that someone has kept. Nothing else interprets
// past, standby and revoked keys for that question, or builds the evidence of a fork. The
// specification maps each relation to a verdict, under "Comparing checkpoints".
//
// `relate` decides, and does no I/O. It needs the root that the history had at the kept size:
// `relateByProof` asks a log for it, and `relateToTree` reads it from a verified tree.
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { inconsistent, splitView, type Evidence, type PrefixProof } from './evidence/evidence.ts';
import { pastOf } from './head.ts';
import { fetchPrefix, type ProofSource, type ProvingHead } from './prefix-proof.ts';
import { type PastKey, type TreeHead, type TrustRoot } from './trust.ts';

/** Who has signed a tree. The caller must have verified the note. */
interface Signature {
  /** Undefined if no key vouches for the tree, as for a `past` line of the trust file. */
  readonly origin?: string | undefined;
  readonly note?: string | undefined;
}

export interface Kept extends TreeHead, Signature {}

export interface History extends Signature {
  readonly size: number;
  readonly root?: Uint8Array | undefined;
  /** The key of `origin`. Evidence needs this key, and both notes. */
  readonly key?: Verifier | undefined;
}

/** The history's root at the kept size. The caller must have proven or computed that root. */
interface Prefix {
  readonly startRoot: Uint8Array | null;
  /** The consistency proof from `startRoot`, for evidence. */
  readonly hashes?: readonly Uint8Array[] | undefined;
}

export type Relation =
  | { readonly kind: 'extends' }
  /** The history has another root at the kept size. Only two notes of one key give evidence. */
  | { readonly kind: 'forked'; readonly evidence: Evidence | undefined }
  | { readonly kind: 'shorter' }
  /** The trust file declares that the log has continued from before the checkpoint. */
  | { readonly kind: 'cut'; readonly cut: PastKey }
  /**
   * - `proof`: the history's root at the kept size is not known.
   * - `revoked`: a thief may have signed one of the two, so a difference accuses nobody.
   * - `standby`: the trust file does not say where the standby key took over, so a difference may
   *   be a loss that a newer file declares.
   */
  | { readonly kind: 'unproven'; readonly cause: 'proof' | 'revoked' | 'standby' };

export type KeyChanges = Pick<TrustRoot, 'next' | 'past'>;

/** For callers that compare only the checkpoints of the log's current key. */
export const ONE_KEY: KeyChanges = { next: undefined, past: [] };

export function relate(keys: KeyChanges, kept: Kept, history: History, prefix?: Prefix): Relation {
  const isSameKey = kept.origin === history.origin;
  const isStandby = ({ origin }: Signature) =>
    !isSameKey && origin !== undefined && origin === keys.next?.name;
  const cut = isSameKey ? undefined : cutOf(keys, kept);
  if (cut) return { kind: 'cut', cut };
  if (kept.size > history.size)
    return isStandby(history) ? { kind: 'unproven', cause: 'standby' } : { kind: 'shorter' };

  const root = (kept.size === history.size ? history.root : undefined) ?? prefix?.startRoot;
  if (kept.size === 0 || (root && equalBytes(root, kept.root))) return { kind: 'extends' };
  if (isRevoked(keys, kept) || isRevoked(keys, history)) return { kind: 'unproven', cause: 'revoked' };
  if (isStandby(kept) || isStandby(history)) return { kind: 'unproven', cause: 'standby' };
  if (!root) return { kind: 'unproven', cause: 'proof' };

  const { key, size, note } = history;
  const hashes = kept.size === size ? [] : prefix?.hashes;
  const evidence =
    isSameKey && key && hashes && kept.note !== undefined && note !== undefined
      ? forkEvidence(key, { size: kept.size, note: kept.note }, { size, note }, { startRoot: root, hashes })
      : undefined;
  return { kind: 'forked', evidence };
}

/** Relates a checkpoint to the head of a remote log. Rejects if the log refuses the proof. */
export async function relateByProof(
  keys: KeyChanges,
  kept: Kept,
  head: History & ProvingHead,
  source: ProofSource,
  hash: Hash,
): Promise<Relation> {
  const relation = relate(keys, kept, head);
  if (relation.kind !== 'unproven' || kept.size >= head.size) return relation;
  return relate(keys, kept, head, await fetchPrefix(hash, kept, head, source));
}

/** A tree that the caller has computed or verified. Each read gives undefined for lost data. */
export interface VerifiedTree {
  readonly rootAt: (size: number) => Promise<Uint8Array | undefined>;
  readonly consistency?: (size: number) => Promise<readonly Uint8Array[] | undefined>;
}

/** Relates a checkpoint to a history whose tree is at hand. Reads a proof only for a fork. */
export async function relateToTree(
  keys: KeyChanges,
  kept: Kept,
  history: History,
  tree: VerifiedTree,
): Promise<Relation> {
  const unread = relate(keys, kept, history);
  if (unread.kind !== 'unproven' || kept.size > history.size) return unread;
  const startRoot = await tree.rootAt(kept.size);
  if (!startRoot) return { kind: 'unproven', cause: 'proof' };
  const relation = relate(keys, kept, history, { startRoot });
  if (relation.kind !== 'forked') return relation;
  return relate(keys, kept, history, { startRoot, hashes: await tree.consistency?.(kept.size) });
}

/** The `past` line of the checkpoint's key, if the checkpoint is beyond it. */
export function cutOf(keys: KeyChanges, { origin, size }: Omit<Kept, 'root'>): PastKey | undefined {
  const past = origin === undefined ? undefined : pastOf(keys, { origin });
  return past && size > past.size ? past : undefined;
}

/** How many entries of the checkpoint no recovery has cut off. */
export function survivingSize(keys: KeyChanges, kept: Omit<Kept, 'root'>): number {
  return (cutOf(keys, kept) ?? kept).size;
}

/** True if a thief may have signed the tree, so that it must not be held against the log. */
export function isRevoked(keys: KeyChanges, { origin }: Signature): boolean {
  return origin !== undefined && pastOf(keys, { origin })?.isRevoked === true;
}

interface Note {
  readonly size: number;
  readonly note: string;
}

/**
 * The evidence that two notes of one key conflict. For different sizes, it is conclusive only with
 * a proven `startRoot`, and otherwise records the invalid proof.
 */
export function forkEvidence(
  key: Verifier,
  older: Note,
  newer: Note,
  proof: PrefixProof = { startRoot: null, hashes: [] },
): Evidence {
  return older.size === newer.size
    ? splitView(key, older.note, newer.note)
    : inconsistent(key, older.note, newer.note, proof);
}

/**
 * The error for a difference that a change of keys can explain, which is never a failure. Undefined
 * for every other relation. `remedy` says how to go on without the checkpoint of a revoked key.
 */
export function keyChangeError(
  relation: Relation,
  difference: string,
  remedy?: string,
): QedError | undefined {
  if (relation.kind !== 'unproven' || relation.cause === 'proof') return undefined;
  return relation.cause === 'revoked'
    ? new QedError('key-revoked', `${difference}, which a thief may have signed with the revoked key`, {
        hint: remedy,
      })
    : new QedError('trust-outdated', difference, {
        hint: 'A recovery may have lost events. Get the new trust file from the operator.',
      });
}
