// The kinds of database row in a state snapshot, and their comparison with rows that are derived
// from the log. The keys are listed in storage.md.
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { ROW } from '../../storage/segments/layout.ts';
import { type Store, type Write } from '../../storage/store.ts';
import { invalidSnapshot } from './format.ts';

const PREFIXES = {
  'hash tile': 'h',
  'seek row': 's',
  'system event': 'y',
  'configuration change': 'Y',
  'gateway row': 'bg',
  'erased version': `S${String.fromCharCode(ROW.erased)}`,
} as const;

export type DerivedKind = keyof typeof PREFIXES;
const KINDS = Object.keys(PREFIXES) as readonly DerivedKind[];

/** Undefined unless the log determines the row. */
export function derivedKindOf(key: Uint8Array): DerivedKind | undefined {
  const start = String.fromCharCode(...key.subarray(0, 2));
  return KINDS.find((kind) => start.startsWith(PREFIXES[kind]));
}

/**
 * Checks that a store has exactly the derived rows, without keeping them in memory: each must be
 * stored, and their numbers must agree. So no row may be derived twice with the same value.
 */
export class RowComparison {
  readonly #store: Pick<Store, 'get' | 'range'>;
  /** For each kind: the matched rows minus the stored rows that were counted. */
  readonly #balance = new Map<DerivedKind, number>();
  /** Rows that a later write must still bring to their stored value. */
  readonly #differing = new Map<string, Uint8Array>();

  constructor(store: Pick<Store, 'get' | 'range'>) {
    this.#store = store;
  }

  /** Takes the writes of a replay, in its order. */
  expect(write: Write): void {
    const { key } = write;
    const stored = this.#store.get(key);
    if (!stored || write.type !== 'put') throw invalidSnapshot(`${describe(key)} is missing`);
    if (!equalBytes(stored, write.value)) {
      this.#differing.set(encodeHex(key), key);
      return;
    }
    if (this.#differing.size > 0) this.#differing.delete(encodeHex(key));
    this.#count(key, 1);
  }

  async finish(): Promise<void> {
    for (const key of this.#differing.values())
      throw invalidSnapshot(`${describe(key)} does not match the log`);
    for await (const [key] of this.#store.range({})) this.#count(key, -1);
    for (const [kind, balance] of this.#balance)
      if (balance !== 0) throw invalidSnapshot(`it has a surplus ${kind} that the log does not contain`);
  }

  #count(key: Uint8Array, change: number): void {
    const kind = derivedKindOf(key);
    if (kind) this.#balance.set(kind, (this.#balance.get(kind) ?? 0) + change);
  }
}

const describe = (key: Uint8Array): string => `the ${derivedKindOf(key) ?? 'row'} with key ${encodeHex(key)}`;
