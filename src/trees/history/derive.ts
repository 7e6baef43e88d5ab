// Derives proofs from verified proofs, without the tree.
import { assert } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { nodeHash } from './merkle.ts';
import { consistencySpans, inclusionSpans, splitPoint, type Span } from './position.ts';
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
  const spans = proofs.flatMap(({ leaves }) => {
    const known = leaves.map(({ version }) => version);
    return [...spansOutside(known, 0, size), ...known.map((from) => ({ from, to: from + 1 }))];
  });
  const values = proofs.flatMap(({ leaves, proof }) => [...proof, ...leaves.map(({ leaf }) => leaf)]);
  return spansOutside(versions, 0, size).map(subtreeHasher(hash, spans, values));
}

/** The maximal subtrees without any of the versions, left to right. */
function spansOutside(versions: readonly number[], from: number, to: number): readonly Span[] {
  const inside = versions.filter((version) => version >= from && version < to);
  if (inside.length === 0) return [{ from, to }];
  if (to - from === 1) return [];
  const middle = from + splitPoint(to - from);
  return [...spansOutside(inside, from, middle), ...spansOutside(inside, middle, to)];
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
