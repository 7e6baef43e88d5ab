// Derives proofs from verified proofs, without the tree.
import { assert } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { nodeHash } from './merkle.ts';
import { consistencySpans, inclusionSpans, splitPoint, type Span } from './position.ts';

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

/** Turns the joint inclusion proof of consecutive leaves into that of a part of them. */
export function narrowRange(
  hash: Hash,
  { from, leaves, proof }: { readonly from: number; readonly leaves: Hashes; readonly proof: Hashes },
  size: number,
  part: Span,
): Hashes {
  const spans = [
    ...spansOutside({ from, to: from + leaves.length }, 0, size),
    ...leaves.map((_, i) => ({ from: from + i, to: from + i + 1 })),
  ];
  return spansOutside(part, 0, size).map(subtreeHasher(hash, spans, [...proof, ...leaves]));
}

/** The maximal subtrees without a leaf of `range`, left to right. */
function spansOutside(range: Span, from: number, to: number): readonly Span[] {
  if (to <= range.from || from >= range.to) return [{ from, to }];
  if (from >= range.from && to <= range.to) return [];
  const middle = from + splitPoint(to - from);
  return [...spansOutside(range, from, middle), ...spansOutside(range, middle, to)];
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
