// SHA-256 for Node. OpenSSL hashes single values, and the native addon @chainsafe/hashtree (SHA-NI,
// AVX) hashes batches of 64-byte blocks, with a slower portable fallback if it is not installed.
// Batches of other message lengths use WebAssembly (sha256-runs.ts).
import { createRequire } from 'node:module';
import { checkBlocks, portableHash, type Hash } from './hash.ts';
import { nativeDigest, opensslHash } from './hash-openssl.ts';

type HashInto = (blocks: Uint8Array, out: Uint8Array) => void;

function loadHashtree(): HashInto | undefined {
  try {
    const addon = createRequire(import.meta.url)('@chainsafe/hashtree') as { hashInto: HashInto };
    return addon.hashInto;
  } catch {
    return undefined;
  }
}

const hashInto = loadHashtree();

export const nativeHash: Hash = {
  ...opensslHash,
  blocks: hashInto
    ? (blocks, out) => {
        checkBlocks(blocks, out);
        if (blocks.length > 0) hashInto(blocks, out);
      }
    : portableHash.blocks,
};

export { nativeDigest };
