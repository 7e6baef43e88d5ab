// Finds the root that a signed tree had at an earlier size, from the unsigned responses of a log.
// A root is returned only with a valid consistency proof from it, so it cannot be forged.
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { incrementalHashes } from '../protocol/proofs/verify.ts';
import { encodeEntry } from '../trees/history/entry.ts';
import { leafHash } from '../trees/history/merkle.ts';
import { splitPoint } from '../trees/history/position.ts';
import { checkConsistency, growthFromHalf, growthFromNext, startRootOf } from '../trees/history/verify.ts';
import { type PrefixProof } from './evidence/evidence.ts';
import { type TreeHead } from './trust.ts';

/** Unverified responses of a log. */
export interface ProofSource {
  /** The JSON of the proof between two versions. */
  readonly incremental: (start: number, end: number) => Promise<unknown>;
  /** The log's root of a size that is a power of two, if the source has another route to it. */
  readonly perfectRoot?: (size: number) => Promise<Uint8Array | undefined>;
}

export interface ProvingHead extends TreeHead {
  /** The verified snapshot of the head, whose audit path can save a request. */
  readonly signed?: SignedSnapshot;
}

export interface FetchedPrefix extends PrefixProof {
  /** Why the response is not a proof between these sizes at all. */
  readonly malformed?: QedError;
}

/** The root that `hashes` prove for the head at the claimed size: the same, another or none. */
export function provePrefix(
  hash: Hash,
  claimed: TreeHead,
  { size, root }: TreeHead,
  hashes: readonly Uint8Array[],
): PrefixProof {
  const isClaimed = checkConsistency(hash, claimed.size, claimed.root, size, root, hashes);
  const startRoot = isClaimed ? claimed.root : startRootOf(hash, claimed.size, size, root, hashes);
  return { startRoot: startRoot ?? null, hashes };
}

/**
 * Asks the log for the head's root at the size of `kept`, which is from 1 to the head's size. An
 * honest log gets one request. Rejects if the log refuses that one.
 */
export async function fetchPrefix(
  hash: Hash,
  kept: TreeHead,
  head: ProvingHead,
  source: ProofSource,
): Promise<FetchedPrefix> {
  if (kept.size === head.size) return { startRoot: head.root, hashes: [] };
  const json = await source.incremental(kept.size - 1, head.size - 1);
  const hashes = await orError(() => incrementalHashes(json, kept.size - 1, head.size - 1));
  const proof =
    hashes instanceof QedError
      ? { startRoot: null, hashes: [], malformed: hashes }
      : provePrefix(hash, kept, head, hashes);
  if (proof.startRoot || splitPoint(kept.size + 1) !== kept.size) return proof;
  const found = await findPerfectPrefix(hash, kept.size, head, proof.hashes, source);
  // The search is only for evidence: an invalid proof stays invalid.
  return found?.startRoot && !equalBytes(found.startRoot, kept.root) ? found : proof;
}

/** The proof for a size of 2^k omits the root of that size, so this tries three other places. */
async function findPerfectPrefix(
  hash: Hash,
  size: number,
  head: ProvingHead,
  hashes: readonly Uint8Array[],
  source: ProofSource,
): Promise<PrefixProof | undefined> {
  function inAuditPath() {
    if (!head.signed) return undefined;
    const { snapshot, audit } = head.signed;
    return growthFromHalf(hash, size, head.size, leafHash(hash, encodeEntry(snapshot)), audit);
  }
  async function inNextProof() {
    if (size === 1 || size + 1 === head.size) return undefined;
    const next = incrementalHashes(await source.incremental(size, head.size - 1), size, head.size - 1);
    return growthFromNext(hash, size, head.size, head.root, next);
  }
  async function atSource() {
    const root = await source.perfectRoot?.(size);
    return root && provePrefix(hash, { size, root }, head, hashes);
  }
  for (const look of [inAuditPath, inNextProof, atSource]) {
    const found = await orError(look);
    if (found && !(found instanceof QedError)) return found;
  }
  return undefined;
}

async function orError<Value>(read: () => Value | Promise<Value>): Promise<Value | QedError> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof QedError && error.kind !== 'bug') return error;
    throw error;
  }
}
