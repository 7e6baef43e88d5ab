// Compares the tree of an archive, mirror or node with a head that was verified earlier.
//
// A tree that reaches the head must extend it. A shorter one cannot supply a consistency proof, but
// the roots of some prefixes are known, from the head's audit path and from earlier heads. The
// longest that the tree reaches is compared instead. The rest is unknown, as is a head whose
// root the source cannot compute because of a gap.
import { QedError } from '../../core/base/errors.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { subtreesOf, TILE_WIDTH } from '../../core/trees/history/position.ts';
import { rootBefore } from '../../core/trees/history/verify.ts';
import { type Evidence } from '../../core/verify/evidence/evidence.ts';
import { type Head } from '../../core/verify/head.ts';
import { type OpenedSnapshot } from '../../core/verify/snapshot-head.ts';
import { type TreeHead, type TrustRoot } from '../../core/verify/trust.ts';
import { type Tree } from './tile-reader.ts';
import { unlessLost } from '../storage/sealed/gaps.ts';
import { FORGET_HINT } from '../../core/verify/live/verified-head.ts';
import {
  cutOf,
  keyChangeError,
  relateToTree,
  survivingSize,
  type Kept,
  type KeyChanges,
  type Relation,
} from '../../core/verify/relate.ts';
import { type Caveat } from '../../core/verify/caveats.ts';

/** A signed checkpoint, and the tiles that match it. */
export interface SignedTree {
  readonly target: Head;
  readonly tree: Tree;
}

/** Throws if the history must not be used. */
export type CheckHistory = (signed: SignedTree) => Promise<void>;

/** How a tree relates to a stored head. Only `consistent` is a proof. */
export type HeadComparison = Consistent | Conflicting | Unknown;

/**
 * All versions that both the tree and the stored head have, and that no recovery has cut off, are
 * proven equal.
 */
interface Consistent {
  readonly relation: 'consistent';
  /** The number of those versions. */
  readonly matched: number;
}

/** The two histories differ. The error says whether a change of keys can explain that. */
interface Conflicting {
  readonly relation: 'conflicting';
  readonly error: QedError;
  readonly evidence: Evidence | undefined;
}

/** No conflict was found, but some versions could not be compared. */
interface Unknown {
  readonly relation: 'unknown';
  /**
   * - `gap`: the source declares the versions at the head as lost, which can hide a rewrite.
   * - `lag`: the tree ends before the head, as archives usually do.
   * - `trust`: the user's trust file has cut the head off, or replaced its key.
   */
  readonly cause: 'gap' | 'lag' | 'trust';
  /** The number of leading versions that are proven equal. */
  readonly matched: number;
  /** What could not be compared. */
  readonly caveats: readonly Caveat[];
}

export function unknown(cause: Unknown['cause'], matched: number, ...caveats: Caveat[]): HeadComparison {
  return { relation: 'unknown', cause, matched, caveats };
}

export function notCheckedBy(comparison: HeadComparison): readonly Caveat[] {
  return comparison.relation === 'unknown' ? comparison.caveats : [];
}

/** Combines the comparisons with several heads: the least favourable one decides. */
export function worstOf(all: readonly HeadComparison[]): HeadComparison {
  const conflict = all.find((one) => one.relation === 'conflicting');
  if (conflict) return conflict;
  const matched = Math.max(0, ...all.map((one) => (one.relation === 'conflicting' ? 0 : one.matched)));
  const causes = all.flatMap((one) => (one.relation === 'unknown' ? [one.cause] : []));
  const cause = (['gap', 'lag', 'trust'] as const).find((one) => causes.includes(one));
  return cause ? unknown(cause, matched, ...all.flatMap(notCheckedBy)) : { relation: 'consistent', matched };
}

/** The heads of one log that earlier commands have verified, whatever their source. */
export interface StoredHeads {
  /** The size that the live log must have reached, or 0. */
  readonly size: number;
  /** Looks for a conflict with the heads, and changes nothing. A tree that only lags is none. */
  readonly compare: (signed: SignedTree) => Promise<HeadComparison>;
  /**
   * Stores the checkpoint if it extends the heads and satisfies the trust file. Throws for a
   * conflict with a head that was stored meanwhile, and once with `history-lost` after a recovery.
   */
  readonly advance: (signed: SignedTree) => Promise<void>;
}

export interface StoredHead extends OpenedSnapshot {
  /** The roots of the heads that this one has replaced, in ascending order. */
  readonly earlier: readonly TreeHead[];
}

export const EARLIER_ROOTS_MAX = 128;

/**
 * Selects the roots to keep beside a head of `headSize`, in ascending order. Beyond the limit, gaps
 * grow in proportion to their distance from the head, because most archives lag only a little.
 */
export function thinRoots<Root extends { readonly size: number }>(
  roots: readonly Root[],
  headSize: number,
): Root[] {
  const bySize = new Map(roots.filter(({ size }) => size < headSize).map((root) => [root.size, root]));
  const kept = [...bySize.values()].sort((a, b) => a.size - b.size);
  while (kept.length > EARLIER_ROOTS_MAX) {
    const gaps = kept.map(
      ({ size }, i) => ((kept[i + 1]?.size ?? headSize) - (kept[i - 1]?.size ?? 0)) / (headSize - size),
    );
    kept.splice(gaps.indexOf(Math.min(...gaps)), 1);
  }
  return kept;
}

/** Relates a checkpoint to a tree of tiles. A root that lies in a gap is unproven. */
export function relateToTiles(keys: KeyChanges, kept: Kept, { target, tree }: SignedTree): Promise<Relation> {
  return relateToTree(keys, kept, target, {
    rootAt: (size) => unlessLost(() => tree.rootAt(size)),
    consistency: (size) => unlessLost(() => tree.consistency(size)),
  });
}

export async function compareWithStored(
  trust: TrustRoot,
  stored: StoredHead,
  signed: SignedTree,
  hash: Hash,
): Promise<HeadComparison> {
  const { tree } = signed;
  const surviving = survivingSize(trust, stored);
  // Beyond its cut, a revoked key may have signed anything.
  if (cutOf(trust, stored)?.isRevoked) return unknown('trust', 0, { code: 'stored-head', cause: 'revoked' });

  /** Compares the longest known prefix up to a size. Undefined if its root lies in a gap. */
  async function compareUpTo(sizeMax: number): Promise<Consistent | Conflicting | undefined> {
    const prefix = longestPrefix(stored, sizeMax, hash);
    if (!prefix) return { relation: 'consistent', matched: 0 };
    const relation = await relateToTiles(trust, { ...prefix, origin: stored.origin }, signed);
    if (relation.kind === 'extends') return { relation: 'consistent', matched: prefix.size };
    const difference = `the first ${prefix.size} entries differ from those of the stored head of ${stored.origin}`;
    if (relation.kind === 'forked')
      return { relation: 'conflicting', error: twoHistories(difference), evidence: relation.evidence };
    const error = keyChangeError(relation, difference, FORGET_HINT);
    return error && { relation: 'conflicting', error, evidence: undefined };
  }

  const common = Math.min(surviving, tree.size);
  const found = await compareUpTo(common);
  if (!found) {
    // A gap keeps the root of each bundle, so a rewrite before the head's own bundle still shows.
    const before = await compareUpTo(common - (common % TILE_WIDTH));
    if (before?.relation === 'conflicting') return before;
    return unknown('gap', before?.matched ?? 0, { code: 'stored-head', cause: 'gap' });
  }
  if (found.relation === 'conflicting' || found.matched === common) return found;
  const rest = { from: found.matched, to: common - 1, headVersion: stored.size - 1 };
  return common < surviving
    ? unknown('lag', found.matched, { code: 'stored-head', cause: 'ahead', ...rest })
    : unknown('trust', found.matched, { code: 'stored-head', cause: 'cut', ...rest });
}

/** The longest prefix of at most `sizeMax` entries whose root is known. */
function longestPrefix(head: StoredHead, sizeMax: number, hash: Hash): TreeHead | undefined {
  if (head.size <= sizeMax) return head;
  // The audit path of the last entry consists of the perfect subtrees before it, right to left.
  const peaks = head.signed.audit.toReversed();
  let size = 0;
  for (const { height } of subtreesOf({ from: 0, to: head.size - 1 })) {
    if (size + 2 ** height > sizeMax) break;
    size += 2 ** height;
  }
  const earlier = head.earlier.findLast((root) => root.size <= sizeMax);
  if (earlier && earlier.size > size) return earlier;
  return size === 0 ? undefined : { size, root: rootBefore(hash, size, peaks) };
}

function twoHistories(message: string): QedError {
  return new QedError('consistency-mismatch', message, {
    hint: 'The log has signed two histories: keep this copy and the stored head. If it was recreated on purpose, pass --forget.',
  });
}
