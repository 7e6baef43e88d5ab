// The routes by which an agent asks a node for the earlier roots of its tree.
import { DIGEST_BYTES, type Hash } from '../../../src/core/crypto/hash.ts';
import { perfectRoot } from '../../../src/core/trees/history/merkle.ts';
import { subtreesOf, tilePosition } from '../../../src/core/trees/history/position.ts';
import { type ProofSource } from '../../../src/core/verify/prefix-proof.ts';
import { type LogClient } from '../log/log-client.ts';

export function proofSource(client: Pick<LogClient, 'incremental' | 'tile'>, hash: Hash): ProofSource {
  return {
    incremental: (start, end) => client.incremental(start, end),
    async perfectRoot(size) {
      const { level, tile, row } = tilePosition(subtreesOf({ from: 0, to: size })[0]!);
      const hashes = await client.tile({ level, index: tile, width: 2 ** row });
      return hashes.length === 2 ** row * DIGEST_BYTES ? perfectRoot(hash, hashes) : undefined;
    },
  };
}
