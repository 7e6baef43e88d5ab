// Compares the tree of an archive, mirror or node with a head that was verified earlier.
//
// A tree that reaches the head must extend it. A shorter one cannot supply a consistency proof, but
// the roots of some prefixes are known, from the head's audit path and from earlier heads. The
// longest that the tree reaches is compared instead. The rest is reported as not checked.
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { subtreesOf } from '../trees/history/position.ts';
import { rootBefore } from '../trees/history/verify.ts';
import { inconsistent, splitView, type Evidence } from '../verify/evidence/evidence.ts';
import { pastOf, type Head } from '../verify/head.ts';
import { type OpenedSnapshot } from '../verify/snapshot-head.ts';
import { type TreeHead, type TrustRoot } from '../verify/trust.ts';
import { type Tree } from './tile-reader.ts';
import { unlessLost } from '../storage/sealed/gaps.ts';

/** A signed checkpoint, and the tiles that match it. */
export interface SignedTree {
  readonly target: Head;
  readonly tree: Tree;
}

/** Throws if the history must not be used. */
export type CheckHistory = (signed: SignedTree) => Promise<void>;

export interface HeadComparison {
  /** Set if the tree contradicts a stored head. */
  readonly conflict?: { readonly error: QedError; readonly evidence: Evidence | undefined } | undefined;
  /** The number of leading entries that are proven to be those of a stored head. */
  readonly matched: number;
  /** Worded for the `notChecked` list of a verdict. */
  readonly notChecked: readonly string[];
}

/** The heads of one log that earlier commands have verified, whatever their source. */
export interface StoredHeads {
  /** The size that the live log must have reached, or 0. */
  readonly size: number;
  /** Changes nothing. A tree that only lags is no conflict. */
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

/** How many entries of the head no recovery has cut off. */
export function survivingSize(trust: TrustRoot, head: Pick<Head, 'origin' | 'size'>): number {
  return Math.min(head.size, pastOf(trust, head)?.size ?? Infinity);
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
  if (surviving < stored.size && pastOf(trust, stored)?.isRevoked)
    return { matched: 0, notChecked: ['consistency with the stored head, whose key is revoked'] };
  const common = Math.min(surviving, tree.size);
  const prefix = longestPrefix(stored, common, hash);
  const root = prefix && (await unlessLost(() => tree.rootAt(prefix.size)));
  if (prefix && !root)
    return { matched: 0, notChecked: ['consistency with the stored head, which ends among lost versions'] };
  if (prefix && root && !equalBytes(root, prefix.root)) {
    const evidence = prefix.size === stored.size ? await evidenceOf(stored, signed) : undefined;
    const error = conflictError(trust, stored, signed.target, prefix.size);
    return { conflict: { error, evidence }, matched: 0, notChecked: [] };
  }
  const matched = prefix?.size ?? 0;
  if (matched === common) return { matched, notChecked: [] };
  const reason = common < surviving ? `is ahead, at version ${stored.size - 1}` : 'a recovery has cut';
  return {
    matched,
    notChecked: [`whether versions ${matched} to ${common - 1} match the stored head, which ${reason}`],
  };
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

function conflictError({ next }: TrustRoot, stored: Head, target: Head, size: number): QedError {
  const message = `the first ${size} entries differ from those of the stored head of ${stored.origin}`;
  // The file does not say where the standby key took over, so a mismatch may be a declared loss.
  if (stored.origin !== target.origin && [stored.origin, target.origin].some((one) => one === next?.name))
    return new QedError('trust-outdated', message, {
      hint: 'A recovery may have lost events. Get the new trust file from the operator.',
    });
  return new QedError('consistency-mismatch', message, {
    hint: 'The log has signed two histories: keep this copy and the stored head. If it was recreated on purpose, pass --forget.',
  });
}

/** Evidence holds the signatures of one key. */
async function evidenceOf(stored: Head, { target, tree }: SignedTree): Promise<Evidence | undefined> {
  if (stored.origin !== target.origin) return undefined;
  if (stored.size === tree.size) return splitView(target.key, stored.note, target.note);
  const proof = { startRoot: await tree.rootAt(stored.size), hashes: await tree.consistency(stored.size) };
  return inconsistent(target.key, stored.note, target.note, proof);
}
