// The hyper tree, written straight from its definition: a map, and a recursion over its keys. Slow,
// obvious, and without any code of src/.
import { hash } from 'node:crypto';

export interface ReferenceProof {
  version: number | null;
  path: (string | null)[];
  leaf: { key: string; version: number } | null;
}

const EMPTY = '00'.repeat(32);
const TAG = Buffer.concat([Buffer.from('qed hyper tree leaf v1'), Buffer.alloc(2)]).toString('hex');

export class ReferenceHyper {
  readonly versions = new Map<string, number>();
  /**
   * The roots of subtrees by depth and first key. Keys are only added, so a subtree with as many
   * keys as before is the same.
   */
  readonly #known = new Map<string, { readonly count: number; readonly root: string }>();

  add(key: string, version: number): void {
    if (!this.versions.has(key)) this.versions.set(key, version);
  }

  root(): string {
    return this.#root([...this.versions.keys()], 0);
  }

  prove(key: string): ReferenceProof {
    const path: (string | null)[] = [];
    let keys = [...this.versions.keys()];
    let depth = 0;
    for (; keys.length > 1; depth++) {
      const here = keys.filter((other) => bit(other, depth) === bit(key, depth));
      const there = keys.filter((other) => bit(other, depth) !== bit(key, depth));
      path.unshift(there.length === 0 ? null : this.#root(there, depth + 1));
      keys = here;
    }
    const [met] = keys;
    if (met === undefined) return { version: null, path, leaf: null };
    const version = this.versions.get(met)!;
    return met === key ? { version, path, leaf: null } : { version: null, path, leaf: { key: met, version } };
  }

  /** `matches` returns whether a queried key can have the given prefix. */
  prune(
    matches: (bits: string) => boolean,
    bits = '',
    keys: readonly string[] = [...this.versions.keys()],
  ): string[] {
    const [only] = keys;
    if (only === undefined) return ['empty'];
    if (!matches(bits)) return [this.#root([...keys], bits.length)];
    if (keys.length === 1) return [`${only}:${this.versions.get(only)!}`];
    const half = (side: number) => keys.filter((key) => bit(key, bits.length) === side);
    return ['node', ...this.prune(matches, `${bits}0`, half(0)), ...this.prune(matches, `${bits}1`, half(1))];
  }

  #root(keys: string[], depth: number): string {
    if (keys.length === 0) return EMPTY;
    const [only] = keys;
    if (keys.length === 1) return leafHash(only!, this.versions.get(only!)!);
    const name = `${depth} ${only!}`;
    const known = this.#known.get(name);
    if (known?.count === keys.length) return known.root;
    const left = keys.filter((key) => bit(key, depth) === 0);
    const right = keys.filter((key) => bit(key, depth) === 1);
    const root = sha256(this.#root(left, depth + 1) + this.#root(right, depth + 1));
    this.#known.set(name, { count: keys.length, root });
    return root;
  }
}

/** The root of a pruned tree by hashing alone, however invalid the tree is. */
export function rootOfPruned(tree: readonly string[]): string {
  const items = [...tree];
  function next(): string {
    const [item = '', version] = items.shift()!.split(':');
    if (version !== undefined) return leafHash(item, Number(version));
    if (item === 'node') return sha256(next() + next());
    return item === 'empty' ? EMPTY : item;
  }
  return next();
}

function leafHash(key: string, version: number): string {
  return sha256(TAG + version.toString(16).padStart(16, '0') + key);
}

function bit(key: string, i: number): number {
  const code = key.charCodeAt(i >> 2);
  const hexDigit = (code & 15) + (code > 64 ? 9 : 0);
  return (hexDigit >> (3 - (i & 3))) & 1;
}

function sha256(hex: string): string {
  return hash('sha256', Buffer.from(hex, 'hex'));
}

export function bitsOf(key: string): string {
  return Array.from({ length: 4 * key.length }, (_, i) => bit(key, i)).join('');
}
