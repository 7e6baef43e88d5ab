// Operations on concatenated headers.
import { DIGEST_BYTES, RUN_BYTES_MAX, type Hash } from '../crypto/hash.ts';
import { type HeaderRun } from './chains/label-index.ts';

/** The batch hasher compiles a module for each length, which pays off only for long runs. */
const RUN_HEADERS_MIN = 32;

/** The concatenated header digests. */
export function hashHeaders(hash: Hash, { bytes, ends }: HeaderRun): Uint8Array {
  const digests = new Uint8Array(ends.length * DIGEST_BYTES);
  for (let first = 0, start = 0; first < ends.length;) {
    const length = ends[first]! - start;
    let next = first + 1;
    while (next < ends.length && ends[next]! - ends[next - 1]! === length) next++;
    if (hash.runs && length <= RUN_BYTES_MAX && next - first >= RUN_HEADERS_MIN) {
      hash.runs(undefined, length, bytes.subarray(start, ends[next - 1]), digests, first * DIGEST_BYTES);
    } else {
      for (let i = first; i < next; i++)
        hash.digestTo(bytes.subarray(ends[i]! - length, ends[i]), digests, i * DIGEST_BYTES);
    }
    [first, start] = [next, ends[next - 1]!];
  }
  return digests;
}
