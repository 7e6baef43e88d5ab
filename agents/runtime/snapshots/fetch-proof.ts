// Fetches the tracker's input for two heads: a proof of consistency, of a fork, or of nothing. A
// proof that links a different old root to the newer head shows a fork. The tracker verifies it.
import { contradiction } from '../../../src/verify/evidence/evidence.ts';
import { decodeHex } from '../../../src/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../src/crypto/hash.ts';
import { assert } from '../../../src/base/errors.ts';
import { checkConsistency } from '../../../src/trees/history/verify.ts';
import { perfectRoot } from '../../../src/trees/history/merkle.ts';
import { subtreesOf, tilePosition } from '../../../src/trees/history/position.ts';
import { type SnapshotHead } from '../../../src/verify/snapshot-head.ts';
import { type Pair, type Proof } from '../../../src/verify/tracker.ts';
import { remoteError, type LogClient } from '../log/log-client.ts';
import { type WatchContext } from '../log/watch-context.ts';

export async function fetchProof(
  { log, primitives }: Pick<WatchContext, 'log' | 'primitives'>,
  client: Pick<LogClient, 'incremental' | 'tile'>,
  { older, newer }: Pair<SnapshotHead>,
): Promise<Proof<SnapshotHead>> {
  if (older.size === newer.size) return { older, newer, startRoot: newer.root, hashes: [] };
  const response = await client.incremental(older.size - 1, newer.size - 1);
  const { hash } = primitives;
  const found = contradiction(log, [older.signed, newer.signed], response, hash);
  assert(found.kind === 'inconsistent', 'heads of different sizes are not a split view');
  const proof = { older, newer, startRoot: older.root, hashes: found.hashes.map((hex) => decodeHex(hex)!) };
  if (found.startRoot !== null) return { ...proof, startRoot: decodeHex(found.startRoot)! };
  if (checkConsistency(hash, older.size, older.root, newer.size, newer.root, proof.hashes)) return proof;
  // If the older size is a power of two, a proof omits its root, but the log's tiles have it.
  const [subtree, ...others] = subtreesOf({ from: 0, to: older.size });
  if (subtree === undefined || others.length > 0) return proof;
  const { level, tile, row } = tilePosition(subtree);
  try {
    const hashes = await client.tile({ level, index: tile, width: 2 ** row });
    if (hashes.length !== 2 ** row * DIGEST_BYTES) return proof;
    return { ...proof, startRoot: perfectRoot(hash, hashes) };
  } catch (error) {
    remoteError(error);
    return proof;
  }
}
