// Verifies a consistency proof between two signed snapshots, and returns the strongest available
// evidence on failure. An invalid proof is inconclusive, because responses are unsigned. A proof
// that links a different old root to the newer snapshot is conclusive.
import {
  contradiction,
  inconsistent,
  splitView,
  type Evidence,
} from '../../../src/verify/evidence/evidence.ts';
import { contradict } from '../../../src/protocol/snapshot-conflicts.ts';
import { parseIncremental, type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { verifyIncremental, type Primitives } from '../../../src/protocol/proofs/verify.ts';
import { decodeHex, equalBytes } from '../../../src/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../../src/crypto/hash.ts';
import { type Verifier } from '../../../src/crypto/vkey.ts';
import { QedError } from '../../../src/base/errors.ts';
import { checkConsistency } from '../../../src/trees/history/verify.ts';
import { nodeHash } from '../../../src/trees/history/merkle.ts';
import { subtreesOf, tilePosition } from '../../../src/trees/history/position.ts';
import { type SnapshotHead } from '../../../src/verify/snapshot-head.ts';
import { type Pair, type Proof } from '../../../src/verify/tracker.ts';
import { type LogClient } from '../log/log-client.ts';
import { type WatchContext } from '../log/watch-context.ts';

/** Resolves with undefined if they belong to one history. Rejects if the log does not respond. */
export type ConsistencyCheck = (one: SignedSnapshot, other: SignedSnapshot) => Promise<Evidence | undefined>;

export function createConsistencyCheck(
  log: Verifier,
  client: Pick<LogClient, 'incremental' | 'tile'>,
  primitives: Primitives,
): ConsistencyCheck {
  return async (one, other) => {
    const [older, newer] = one.snapshot.version <= other.snapshot.version ? [one, other] : [other, one];
    if (contradict(older, newer)) return splitView(log, older.checkpoint, newer.checkpoint);
    if (older.snapshot.version === newer.snapshot.version) return undefined;
    const response = await client.incremental(older.snapshot.version, newer.snapshot.version);
    try {
      verifyIncremental(response, { start: older.snapshot, end: newer.snapshot }, primitives);
      return undefined;
    } catch (error) {
      if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
    }
    const evidence = contradiction(log, [older, newer], response, primitives.hash);
    if (isConclusive(evidence)) return evidence;
    return (await fromPerfectTree(older, newer, response)) ?? evidence;
  };

  /**
   * If the older size is a power of two, a proof does not contain the older root. It is computed
   * from the log's tiles instead.
   */
  async function fromPerfectTree(
    older: SignedSnapshot,
    newer: SignedSnapshot,
    response: unknown,
  ): Promise<Evidence | undefined> {
    const [startSize, endSize] = [older.snapshot.version + 1, newer.snapshot.version + 1];
    const [subtree, ...others] = subtreesOf({ from: 0, to: startSize });
    if (subtree === undefined || others.length > 0) return undefined;
    try {
      const { level, tile, row } = tilePosition(subtree);
      const hashes = await client.tile({ level, index: tile, width: 2 ** row });
      const startRoot = foldTile(primitives.hash, hashes);
      const proof = parseIncremental(response).hashes;
      const leads = checkConsistency(
        primitives.hash,
        startSize,
        startRoot,
        endSize,
        newer.snapshot.historyDigest,
        proof,
      );
      if (!leads || equalBytes(startRoot, older.snapshot.historyDigest)) return undefined;
      return inconsistent(log, older.checkpoint, newer.checkpoint, { startRoot, hashes: proof });
    } catch (error) {
      // There is no better evidence.
      if (error instanceof QedError && error.kind !== 'bug') return undefined;
      throw error;
    }
  }
}

/** Fetches the tracker's input for two heads: a proof of consistency, of a fork, or of nothing. */
export async function fetchProof(
  { log, primitives }: Pick<WatchContext, 'log' | 'primitives'>,
  client: Pick<LogClient, 'incremental' | 'tile'>,
  { older, newer }: Pair<SnapshotHead>,
): Promise<Proof<SnapshotHead>> {
  if (older.size === newer.size) return { older, newer, startRoot: newer.root, hashes: [] };
  const response = await client.incremental(older.size - 1, newer.size - 1);
  const fetched = { tile: client.tile, incremental: () => Promise.resolve(response) };
  const evidence = await createConsistencyCheck(log, fetched, primitives)(older.signed, newer.signed);
  if (evidence?.kind !== 'inconsistent')
    return { older, newer, startRoot: older.root, hashes: parseIncremental(response).hashes };
  const startRoot = evidence.startRoot === null ? older.root : decodeHex(evidence.startRoot)!;
  return { older, newer, startRoot, hashes: evidence.hashes.map((hex) => decodeHex(hex)!) };
}

/** True if the evidence alone proves that the log misbehaved. */
export function isConclusive(evidence: Evidence): boolean {
  if (evidence.kind === 'inconsistent') return evidence.startRoot !== null;
  return evidence.kind !== 'hyper-mismatch' && evidence.kind !== 'refused-proof';
}

function foldTile(hash: Hash, tile: Uint8Array): Uint8Array {
  let row: Uint8Array[] = Array.from({ length: tile.length / DIGEST_BYTES }, (_, at) =>
    tile.slice(at * DIGEST_BYTES, (at + 1) * DIGEST_BYTES),
  );
  while (row.length > 1)
    row = row.flatMap((left, at) => (at % 2 === 0 ? [nodeHash(hash, left, row[at + 1] ?? left)] : []));
  return row[0] ?? new Uint8Array(0);
}
