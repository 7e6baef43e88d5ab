// Operations on concatenated headers.
import { DIGEST_BYTES, digestMany, type Hash } from '../../core/crypto/hash.ts';
import { type HeaderRun } from './chains/label-index.ts';

/** The concatenated header digests. */
export function hashHeaders(hash: Hash, { bytes, ends }: HeaderRun): Uint8Array {
  const digests = new Uint8Array(ends.length * DIGEST_BYTES);
  digestMany(hash, digests, (add) => {
    for (let i = 0, start = 0; i < ends.length; start = ends[i++]!)
      add(bytes, start, ends[i]!, i * DIGEST_BYTES);
  });
  return digests;
}
