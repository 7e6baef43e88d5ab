// Recomputes the root of the label index or the hyper tree after a batch, from a proof before it.
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { type PrunedTree } from '../../trees/hyper/multiproof.ts';
import { EMPTY_ROOT, hashLeaf, hashPair, keyBit, type HyperLeaf } from '../../trees/hyper/verify.ts';
import { linksOf, type Header, type Link } from '../../protocol/header.ts';
import { indexKey } from '../../protocol/labels.ts';

export interface IndexedEvent {
  readonly version: number;
  readonly kind: number;
  readonly header: Header;
}

/** The event's links, by the hex of their index keys. */
export function keyedLinks(
  hash: Hash,
  { kind, header }: IndexedEvent,
): Map<string, Link & { readonly key: Uint8Array }> {
  return new Map(
    linksOf(header).map(({ labelDigest, ...link }) => {
      const key = indexKey(hash, { kind, tenantId: header.tenantId, labelDigest });
      return [encodeHex(key), { ...link, key }];
    }),
  );
}

/** The latest version of each key among events in version order. */
export function indexUpdates(hash: Hash, events: readonly IndexedEvent[]): HyperLeaf[] {
  const latest = new Map<string, HyperLeaf>();
  for (const event of events)
    for (const [hex, { key }] of keyedLinks(hash, event)) latest.set(hex, { key, version: event.version });
  return [...latest.values()];
}

/**
 * The root of the tree after the updates. `tree` must have passed `checkPruned` for all keys of
 * `updates`, which must be distinct.
 */
export function updatedRoot(hash: Hash, tree: PrunedTree, updates: readonly HyperLeaf[]): Uint8Array {
  type Visit = (leaves: readonly HyperLeaf[], depth: number) => Uint8Array;
  let next = 0;
  function join(visit: Visit, leaves: readonly HyperLeaf[], depth: number): Uint8Array {
    const half = (bit: 0 | 1) => leaves.filter(({ key }) => keyBit(key, depth) === bit);
    return hashPair(hash, visit(half(0), depth + 1), visit(half(1), depth + 1));
  }
  const build: Visit = (leaves, depth) => {
    if (leaves.length > 1) return join(build, leaves, depth);
    return leaves[0] ? hashLeaf(hash, leaves[0]) : EMPTY_ROOT;
  };
  const walk: Visit = (leaves, depth) => {
    const item = tree[next++]!;
    if (item instanceof Uint8Array) return item;
    if (item === 'node') return join(walk, leaves, depth);
    const isReplaced = item === 'empty' || leaves.some(({ key }) => equalBytes(key, item.key));
    return build(isReplaced ? leaves : [item, ...leaves], depth);
  };
  return walk(updates, 0);
}
