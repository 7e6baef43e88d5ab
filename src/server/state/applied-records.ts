// Deduplicates records: a node may submit a record several times, but it is applied only once.
//
// The table is replicated state and depends only on the records. It covers the last 65,536 applied
// records. Later duplicates are detected by `since`, the applied count when the record was created,
// and are ignored.
//
// Each row contains the state digest, a hash chain over everything that the records have changed:
// the trees, this table, and every row of the idempotency table. Nodes compare it to find out
// whether they agree (runtime/safety/state-comparison.ts).
//
//   'b' 'i' u64 number → id[16] ‖ u64 first version ‖ u64 entries logged ‖ state digest[32]
//   id            the first 16 bytes of SHA-256(front of the record); see record.ts
//   state digest  SHA-256("qed state v2" ‖ 0 ‖ state digest before ‖ id ‖ u64 first version
//                 ‖ u64 entries logged ‖ history digest, zeros if empty ‖ new rows of tables)
//                 The first one follows 32 zero bytes.
import {
  concat,
  concatAll,
  decodeHex,
  encodeHex,
  encodeU64,
  encodeUtf8,
  readU64,
  U64_BYTES,
  writeU64,
} from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { type Write } from '../../core/trees/history/store-layout.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { corrupt, del, put } from '../storage/store.ts';

/** What a record did to the log. */
export interface Effect {
  readonly versionFirst: number;
  /** Number of entries appended; 0 if all requests were duplicates. */
  readonly count: number;
}

export interface RecordTable {
  /** How many records were applied: the number of the last row. */
  readonly count: number;
  /** The retained rows, concatenated. */
  readonly rows: Uint8Array;
}

export const RECORD_WINDOW = 65_536;
/** The table starts with room for this many rows, and grows once. */
const FIRST_ROWS = 1024;
const ID_BYTES = 16;
const VERSION_AT = ID_BYTES;
const COUNT_AT = VERSION_AT + U64_BYTES;
const DIGEST_AT = COUNT_AT + U64_BYTES;
export const RECORD_ROW_BYTES = DIGEST_AT + DIGEST_BYTES;

const PREFIX = Uint8Array.of(0x62, 0x69);
const DOMAIN = encodeUtf8('qed state v2\0');

export const recordsFrom: Uint8Array = PREFIX;
export const recordsTo: Uint8Array = Uint8Array.of(0x62, 0x6a);

/** The id is a hash of the record's front, so a node cannot reuse the id of a different record. */
export function recordId(hash: Hash, front: Uint8Array): string {
  return nameOf(hash.digest(front), 0);
}

export class AppliedRecords {
  readonly #hash: Hash;
  readonly window: number;
  readonly #numbers = new Map<string, number>();
  /** Row n is stored at position n modulo the window. */
  #rows: Uint8Array;
  #count = 0;

  constructor(hash: Hash, window = RECORD_WINDOW) {
    this.#hash = hash;
    this.window = window;
    this.#rows = new Uint8Array(Math.min(window, FIRST_ROWS) * RECORD_ROW_BYTES);
  }

  /** How many records were applied. */
  get count(): number {
    return this.#count;
  }

  /** True if the record should be applied. A `since` above the applied count is invalid. */
  isNew(id: string, since: number): boolean {
    return since <= this.#count && !this.isLate(since) && !this.#numbers.has(id);
  }

  /** True if a record created at `since` is outside the deduplication window. */
  isLate(since: number): boolean {
    return this.#count - since >= this.window;
  }

  find(id: string): Effect | undefined {
    const number = this.#numbers.get(id);
    if (number === undefined) return undefined;
    const at = this.#offsetOf(number);
    const versionFirst = readU64(this.#rows, at + VERSION_AT);
    const count = readU64(this.#rows, at + COUNT_AT);
    return { versionFirst: versionFirst!, count: count! };
  }

  /** The state digest after `number` records, or undefined if it is not known. */
  digestAt(number: number): Uint8Array | undefined {
    if (number === 0) return new Uint8Array(DIGEST_BYTES);
    if (number > this.#count || number <= this.#count - this.#numbers.size) return undefined;
    const at = this.#offsetOf(number);
    return this.#rows.slice(at + DIGEST_AT, at + RECORD_ROW_BYTES);
  }

  /**
   * Returns the row of the next record without changing anything. `keyWrites` are the writes of
   * this record to the idempotency table.
   */
  plan(id: string, effect: Effect, snapshot: Snapshot | undefined, keyWrites: readonly Write[]): Uint8Array {
    const row = new Uint8Array(RECORD_ROW_BYTES);
    row.set(decodeHex(id, ID_BYTES)!);
    writeU64(row, VERSION_AT, effect.versionFirst);
    writeU64(row, COUNT_AT, effect.count);
    const parts = [
      DOMAIN,
      this.digestAt(this.#count)!,
      row.subarray(0, DIGEST_AT),
      snapshot?.historyDigest ?? new Uint8Array(DIGEST_BYTES),
    ];
    for (const write of keyWrites) if (write.type === 'put') parts.push(write.value);
    this.#hash.digestTo(concatAll(parts), row, DIGEST_AT);
    return row;
  }

  /** The writes that store the next row and delete the one that drops out of the window. */
  writes(row: Uint8Array): Write[] {
    const number = this.#count + 1;
    const added = put(keyOf(number), row);
    return number > this.window ? [added, del(keyOf(number - this.window))] : [added];
  }

  add(row: Uint8Array): void {
    this.#count += 1;
    const missing = this.window * RECORD_ROW_BYTES - this.#rows.length;
    if (missing > 0 && this.#count >= FIRST_ROWS) this.#rows = concat(this.#rows, new Uint8Array(missing));
    const at = this.#offsetOf(this.#count);
    // Deleted by name, because taking the oldest entry from the front of a large Map gets slow.
    if (this.#count > this.window) this.#numbers.delete(nameOf(this.#rows, at));
    this.#rows.set(row, at);
    this.#numbers.set(nameOf(row, 0), this.#count);
  }

  /** Loads one stored row. Call it for all rows from `recordsFrom` to `recordsTo`, in order. */
  load(key: Uint8Array, row: Uint8Array): void {
    const number = readU64(key, PREFIX.length);
    const isNext = this.#numbers.size === 0 || number === this.#count + 1;
    if (!number || !isNext || row.length !== RECORD_ROW_BYTES)
      throw corrupt('invalid row in the applied records table');
    this.#count = number - 1;
    this.add(row);
  }

  /** Exports the table for state transfer. */
  table(): RecordTable {
    const count = this.#count;
    const oldest = this.#offsetOf(count + 1);
    const rows =
      count < this.window
        ? this.#rows.slice(RECORD_ROW_BYTES, (count + 1) * RECORD_ROW_BYTES)
        : concat(this.#rows.subarray(oldest), this.#rows.subarray(0, oldest));
    return { count, rows };
  }

  #offsetOf(number: number): number {
    return (number % this.window) * RECORD_ROW_BYTES;
  }
}

/**
 * Returns the writes that store the table of another node, or undefined if a log of `size` events
 * cannot have this table.
 */
export function tableWrites(
  { count, rows }: RecordTable,
  size: number,
  window = RECORD_WINDOW,
): Write[] | undefined {
  const retained = Math.min(count, window);
  if (rows.length !== retained * RECORD_ROW_BYTES) return undefined;
  const writes: Write[] = [];
  let versionMin = 0;
  for (let at = 0, number = count - retained + 1; at < rows.length; at += RECORD_ROW_BYTES, number++) {
    const versionFirst = readU64(rows, at + VERSION_AT);
    const events = readU64(rows, at + COUNT_AT);
    if (versionFirst === undefined || events === undefined || versionFirst < versionMin) return undefined;
    versionMin = versionFirst + events;
    writes.push(put(keyOf(number), rows.slice(at, at + RECORD_ROW_BYTES)));
  }
  return versionMin <= size ? writes : undefined;
}

function keyOf(number: number): Uint8Array {
  return concat(PREFIX, encodeU64(number));
}

function nameOf(bytes: Uint8Array, at: number): string {
  return encodeHex(bytes.subarray(at, at + ID_BYTES));
}
