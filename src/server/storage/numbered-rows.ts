// Numbered rows in a store. The key of a row is one byte for its kind, followed by its number.
import { concat, encodeU64, readU64 } from '../../core/crypto/encoding.ts';
import { type Store } from './store.ts';

export interface Row {
  readonly number: number;
  readonly value: Uint8Array;
}

export interface RowRange {
  /** The first row number. */
  readonly from?: number;
  /** The number after the last row. */
  readonly to?: number;
  readonly reverse?: boolean;
  readonly limit?: number;
}

export function rowKey(kind: number, number: number): Uint8Array {
  return concat(Uint8Array.of(kind), encodeU64(number));
}

/**
 * Rows ordered by number, from one consistent state. Any bytes after the number in a key are
 * ignored.
 */
export async function* rowsOf(
  store: Pick<Store, 'range'>,
  kind: number,
  { from = 0, to, ...rest }: RowRange = {},
): AsyncGenerator<Row> {
  const end = to === undefined ? Uint8Array.of(kind + 1) : rowKey(kind, to);
  for await (const [key, value] of store.range({ from: rowKey(kind, from), to: end, ...rest }))
    yield { number: readU64(key, 1)!, value };
}

/** The first number, or the last one with `reverse`. */
export async function edgeOf(store: Store, kind: number, reverse = false): Promise<number | undefined> {
  for await (const { number } of rowsOf(store, kind, { reverse, limit: 1 })) return number;
  return undefined;
}
