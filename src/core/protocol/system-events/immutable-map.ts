// An immutable map with string keys: a trie over the hashes of the keys. An update copies one path
// and shares the rest, so building a map of any size takes about linear time.
const LEVEL_BITS = 4;
const HASH_BITS = 32;
/** A leaf with more entries is split, unless the whole hash is used up. */
const LEAF_ENTRIES_MAX = 16;

type Leaf<Value> = ReadonlyMap<string, Value>;
type Branch<Value> = readonly Trie<Value>[];
type Trie<Value> = Leaf<Value> | Branch<Value> | undefined;

export class ImmutableMap<Value> {
  readonly size: number;
  private readonly root: Trie<Value>;

  constructor(root?: Trie<Value>, size = 0) {
    this.root = root;
    this.size = size;
  }

  get(key: string): Value | undefined {
    return this.leafOf(key)?.get(key);
  }

  with(key: string, value: Value): ImmutableMap<Value> {
    const size = this.leafOf(key)?.has(key) ? this.size : this.size + 1;
    return new ImmutableMap(insert(this.root, 0, hashOf(key), key, value), size);
  }

  /** The keys, in no particular order. */
  keys(): string[] {
    return leavesOf(this.root).flatMap((leaf) => [...leaf.keys()]);
  }

  /** The values, in no particular order. */
  values(): Value[] {
    return leavesOf(this.root).flatMap((leaf) => [...leaf.values()]);
  }

  private leafOf(key: string): Leaf<Value> | undefined {
    let node = this.root;
    if (!isBranch(node)) return node;
    const hash = hashOf(key);
    for (let shift = 0; isBranch(node); shift += LEVEL_BITS) node = node[slotOf(hash, shift)];
    return node;
  }
}

function isBranch<Value>(node: Trie<Value>): node is Branch<Value> {
  return Array.isArray(node);
}

function insert<Value>(
  node: Trie<Value>,
  shift: number,
  hash: number,
  key: string,
  value: Value,
): Trie<Value> {
  if (isBranch(node)) {
    const slot = slotOf(hash, shift);
    const children = node.slice();
    children[slot] = insert(node[slot], shift + LEVEL_BITS, hash, key, value);
    return children;
  }
  const leaf = new Map(node).set(key, value);
  if (leaf.size <= LEAF_ENTRIES_MAX || shift === HASH_BITS) return leaf;
  let branch: Trie<Value> = Array.from({ length: 1 << LEVEL_BITS }, () => undefined);
  for (const [name, one] of leaf) branch = insert(branch, shift, hashOf(name), name, one);
  return branch;
}

function leavesOf<Value>(node: Trie<Value>): Leaf<Value>[] {
  if (isBranch(node)) return node.flatMap(leavesOf);
  return node ? [node] : [];
}

/** Takes the high bits first, because they depend on all bits of the key. */
function slotOf(hash: number, shift: number): number {
  return (hash << shift) >>> (HASH_BITS - LEVEL_BITS);
}

/** FNV-1a. */
function hashOf(key: string): number {
  let hash = 0x81_1c_9d_c5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01_00_01_93);
  return hash;
}
