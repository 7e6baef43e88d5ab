// Derives proofs from verified proofs, without the tree.
import { assert } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { nodeHash } from './merkle.ts';
import { consistencySpans, inclusionSpans, splitPoint, type Span, spansBeside } from './position.ts';
import { type IndexedLeaf } from './verify.ts';

type Hashes = readonly Uint8Array[];

/** Combines an inclusion proof at `startSize` with a consistency proof into one at `endSize`. */
export function extendInclusion(
  hash: Hash,
  { version, hashes }: { readonly version: number; readonly hashes: Hashes },
  startSize: number,
  endSize: number,
  consistency: Hashes,
): Hashes {
  const spans = [...inclusionSpans(version, startSize), ...consistencySpans(startSize, endSize)];
  return inclusionSpans(version, endSize).map(subtreeHasher(hash, spans, [...hashes, ...consistency]));
}

/** Derives the joint inclusion proof of `versions` from joint proofs that contain their leaves. */
export function narrowInclusions(
  hash: Hash,
  proofs: readonly { readonly leaves: readonly IndexedLeaf[]; readonly proof: Hashes }[],
  size: number,
  versions: readonly number[],
): Hashes {
  const beside = (some: readonly number[]) =>
    spansBeside(
      some.toSorted((a, b) => a - b),
      size,
    );
  const spans = proofs.flatMap(({ leaves }) => {
    const known = leaves.map(({ version }) => version);
    return [...beside(known), ...known.map((from) => ({ from, to: from + 1 }))];
  });
  const values = proofs.flatMap(({ leaves, proof }) => [...proof, ...leaves.map(({ leaf }) => leaf)]);
  return beside(versions).map(subtreeHasher(hash, spans, values));
}

function subtreeHasher(hash: Hash, spans: readonly Span[], values: Hashes) {
  const known = new Map(spans.map(({ from, to }, i) => [`${from}-${to}`, values[i]]));
  return function hashOf({ from, to }: Span): Uint8Array {
    const value = known.get(`${from}-${to}`);
    if (value) return value;
    assert(to - from > 1, 'the proofs do not cover a subtree');
    const middle = from + splitPoint(to - from);
    return nodeHash(hash, hashOf({ from, to: middle }), hashOf({ from: middle, to }));
  };
}
