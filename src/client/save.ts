// Writes saved proofs, and fetches the consistency proofs that connect their snapshots.
import { encodeHex } from '../core/crypto/encoding.ts';
import { formatVkey } from '../core/crypto/vkey.ts';
import { formatSignedSnapshot, type SignedSnapshot } from '../core/protocol/proofs/proof.ts';
import { incrementalHashes } from '../core/protocol/proofs/verify.ts';
import { extendInclusion } from '../core/trees/history/derive.ts';
import { formatLine, PROOF_FORMAT } from '../core/verify/saved/format.ts';
import { checkLinked } from '../core/verify/saved/history.ts';
import { formatTlogProof, type TlogProof } from '../core/verify/saved/tlog-proof.ts';
import { type TreeHead } from '../core/verify/trust.ts';
import { type SavedPart } from '../core/verify/live/run-query.ts';
import { fetchIncremental } from '../core/verify/live/accept-snapshot.ts';
import { deadline, type AcceptedSnapshot, type VerifierSession } from '../core/verify/live/session.ts';

export interface Savable {
  /** The text of a saved proof, which `verifyFile` checks offline. */
  readonly save: () => Promise<string>;
}

/** Yields the lines of a saved proof, or none if there are no parts. */
export async function* proofLines(
  session: VerifierSession,
  parts: AsyncIterable<SavedPart> | Iterable<SavedPart>,
): AsyncGenerator<string, void> {
  let largest: AcceptedSnapshot | undefined;
  let earlier: SignedSnapshot | undefined;
  for await (const { kind, request, pinned, inputs } of parts) {
    if (!largest) {
      largest = pinned;
      if (session.maxAgeMs !== undefined) earlier = pinned.earlier;
      const vkey = session.head ? formatVkey(await session.head.key()) : null;
      const head = formatSignedSnapshot(pinned.signedSnapshot);
      yield formatLine({ format: PROOF_FORMAT, kind, vkey, request, head });
    }
    for (const input of inputs) {
      if ('response' in input) yield formatLine(input);
      else {
        const known = treeOf(largest.signedSnapshot);
        const next = treeOf(input.further.signedSnapshot);
        yield formatLine({ consistency: (await link(session, known, next)).map(encodeHex) });
        if (next.size > known.size) largest = input.further;
      }
    }
  }
  if (!largest) return;
  // Add anchors: on a busy log, the snapshot of a result is rarely cosigned itself. A later
  // cosigned snapshot excludes a fork, and an earlier one dates the result.
  for (const anchor of new Set([largest.cosigned, earlier]))
    if (anchor && anchor.checkpoint !== largest.signedSnapshot.checkpoint)
      yield await anchorLine(session, treeOf(largest.signedSnapshot), anchor);
}

export async function saveProof(session: VerifierSession, parts: readonly SavedPart[]): Promise<string> {
  let text = '';
  for await (const line of proofLines(session, parts)) text += line;
  return text;
}

export async function anchorLine(
  session: VerifierSession,
  tree: TreeHead,
  anchor: SignedSnapshot,
): Promise<string> {
  const consistency = await link(session, tree, treeOf(anchor));
  return formatLine({ anchor: formatSignedSnapshot(anchor), consistency: consistency.map(encodeHex) });
}

/**
 * Formats a tlog-proof. The format allows one checkpoint, so the proof in `tree` is extended to the
 * anchor.
 */
export async function anchorTlogProof(
  session: VerifierSession,
  proof: TlogProof,
  tree: TreeHead,
  anchor: SignedSnapshot,
): Promise<string> {
  const end = treeOf(anchor);
  const consistency = await link(session, tree, end);
  const hashes = extendInclusion(session.primitives.hash, proof, tree.size, end.size, consistency);
  return formatTlogProof({ ...proof, hashes, checkpoint: anchor.checkpoint });
}

export function treeOf({ snapshot }: SignedSnapshot): TreeHead {
  return { size: snapshot.version + 1, root: snapshot.historyDigest };
}

async function link(
  session: VerifierSession,
  one: TreeHead,
  other: TreeHead,
): Promise<readonly Uint8Array[]> {
  const start = Math.min(one.size, other.size) - 1;
  const end = Math.max(one.size, other.size) - 1;
  const hashes =
    start === end
      ? []
      : incrementalHashes(await fetchIncremental(session, start, end, deadline(session)), start, end);
  checkLinked(one, other, hashes, session.primitives);
  return hashes;
}
