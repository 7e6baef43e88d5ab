// The kinds of database row in a state snapshot, and their comparison with rows that are derived
// from the log. The keys are listed in storage.md.
import { encodeHex, equalBytes, readU64, U64_BYTES } from '../../../core/crypto/encoding.ts';
import { ROW } from '../../storage/segments/layout.ts';
import { type Store, type Write } from '../../storage/store.ts';
import { FRAME, invalidSnapshot, snapshotReader } from './format.ts';
import { decodeSystemRow, type SystemRow } from '../system-rows.ts';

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

const isNumber = (bytes: Uint8Array): boolean => bytes.length === U64_BYTES && readU64(bytes) !== undefined;

/** Checks the versions in a row, because storage reads them before the snapshot is verified. */
export function checkRowVersions(key: Uint8Array, value: Uint8Array): void {
  const kind = derivedKindOf(key);
  if (kind !== 'system event' && kind !== 'configuration change' && kind !== 'erased version') return;
  if (!isNumber(key.subarray(PREFIXES[kind].length)) || (kind === 'erased version' && !isNumber(value)))
    throw invalidSnapshot(`${describe(key.subarray(0, 64))} is malformed`);
}

/** As the snapshot claims them. Reads no further than the rows, which precede the trees. */
export async function* systemEventsIn(parts: AsyncIterable<Uint8Array>): AsyncGenerator<SystemRow> {
  for await (const part of parts) {
    for (const reader = snapshotReader(part.subarray(1)); reader.remaining > 0;) {
      const type = reader.u8();
      const key = reader.sized();
      const value = reader.sized();
      if (type === FRAME.treeFile) return;
      if (type === FRAME.row && derivedKindOf(key) === 'system event')
        yield decodeSystemRow(snapshotReader(key.subarray(1)).u64(), new Uint8Array(value));
    }
  }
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

  readonly #ignored = new Set<DerivedKind | undefined>();
  readonly #isLost: (version: number) => boolean;

  /** A seek row that points to a lost version may be stored without being derived. */
  constructor(store: Pick<Store, 'get' | 'range'>, isLost: (version: number) => boolean) {
    this.#store = store;
    this.#isLost = isLost;
  }

  /** Gives up on a kind of row, which can no longer be derived. */
  ignore(kind: DerivedKind): void {
    this.#ignored.add(kind);
  }

  /** Takes the writes of a replay, in its order. */
  expect(write: Write): void {
    const { key } = write;
    if (this.#ignored.size > 0 && this.#ignored.has(derivedKindOf(key))) return;
    const stored = this.#store.get(key);
    if (!stored || write.type !== 'put') throw invalidSnapshot(`${describe(key)} is missing`);
    if (!equalBytes(stored, write.value)) {
      this.#differing.set(encodeHex(key), key);
      return;
    }
    if (this.#differing.size > 0) this.#differing.delete(encodeHex(key));
    this.#count(key, stored, 1);
  }

  async finish(): Promise<void> {
    for (const key of this.#differing.values())
      if (!this.#ignored.has(derivedKindOf(key)))
        throw invalidSnapshot(`${describe(key)} does not match the log`);
    for await (const [key, value] of this.#store.range({})) this.#count(key, value, -1);
    for (const [kind, balance] of this.#balance)
      if (balance !== 0 && !this.#ignored.has(kind))
        throw invalidSnapshot(`it has a surplus ${kind} that the log does not contain`);
  }

  #count(key: Uint8Array, value: Uint8Array, change: number): void {
    const kind = derivedKindOf(key);
    if (kind === 'seek row' && value.length === U64_BYTES && this.#isLost(readU64(value) ?? -1)) return;
    if (kind) this.#balance.set(kind, (this.#balance.get(kind) ?? 0) + change);
  }
}

const describe = (key: Uint8Array): string => `the ${derivedKindOf(key) ?? 'row'} with key ${encodeHex(key)}`;
