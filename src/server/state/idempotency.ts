// Idempotency table: lets a client retry a request without appending its events twice. It is
// replicated state, so it depends only on the records and never reads the system clock.
//
// Keys are retained for at least ten minutes on a logical clock. Each record that appends keyed
// requests advances it by the time since the previous one, capped at one minute, so that a time
// jump (suspend, clock change) cannot expire recent keys. The clock stalls after future-dated
// entries, so the table is also limited to KEYS_MAX keys.
//
// Rows are stored on disk, numbered sequentially, immutable and deleted oldest first. An in-memory
// index maps keys to rows (idempotency-index.ts).
//
//   'b' 'q' u64 number → u64 clock in ms ‖ u64 time of the record ‖ 1 to 256 requests
//   request              u64 first version ‖ key[16] ‖ u64 number of entries ‖ content[32]
//                        ‖ seed[16]
//   key                  hash of the idempotency key and the name of the credential
//   content              hash of the content that the key is bound to (request-codec.ts)
import { concat, encodeU64, encodeUtf8, equalBytes, readU64, U64_BYTES } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { type HistoryReader, type Write } from '../../core/trees/history/store-layout.ts';
import { IdempotencyIndex } from './idempotency-index.ts';
import { SEED_BYTES } from '../../core/protocol/salt.ts';
import { encodeContent, entryCountOf } from './request-codec.ts';
import { REQUEST_KEY_BYTES, type AppendRequest, type Outcome } from './request.ts';
import { ByteReader, ByteWriter, hasAt } from '../../core/base/bytes.ts';
import { corrupt, del, put } from '../storage/store.ts';

export type { Outcome };

/** The guaranteed ten minutes, plus one minute to absorb a time jump. */
export const RETENTION_MS = 11 * 60_000;
const STEP_MS_MAX = 60_000;
/** Enough for 55,000 requests a second in ten minutes. */
export const KEYS_MAX = 2 ** 25;
const ROW_REQUESTS = 256;
/**
 * The most rows that one record deletes. A record adds at most 40, so the table does not grow
 * because of this limit.
 */
const EXPIRED_ROWS_MAX = 64;

type Rejection = Pick<Outcome, 'kind' | 'reason'>;

/** For each request that was not admitted, the reason. */
export type Rejections = readonly (Rejection | undefined)[];

/**
 * Called in order for each admitted request that is not a retry. Unless it returns a rejection, the
 * request is appended at `version`. A rejected request leaves its key unused.
 */
export type FinalCheck = (request: AppendRequest, version: number) => Rejection | undefined;

export interface Deduplicated {
  readonly outcomes: readonly Outcome[];
  /** Number of events to append. */
  readonly count: number;
  readonly writes: readonly Write[];
  /** The table after the record, and the hashes of the keys in its new rows. */
  readonly table: RowSpan;
  readonly keyHashes: readonly number[];
}

interface Classified extends Pick<Deduplicated, 'outcomes' | 'count' | 'keyHashes'> {
  /** Requests whose keys are not in the table yet. */
  readonly fresh: readonly KeyEntry[];
}

/** The rows from `first` to `next` - 1, with the clock and time of the last one. */
export interface RowSpan {
  readonly first: number;
  readonly next: number;
  readonly keys: number;
  readonly clock: number;
  readonly time: number;
}

interface KeyEntry {
  readonly key: Uint8Array;
  readonly versionFirst: number;
  readonly count: number;
  /**
   * Identifies the request's content: a repeated key must mean the same events with the same
   * labels.
   */
  readonly content: Uint8Array;
  readonly seed: Uint8Array;
}

const PREFIX = Uint8Array.of(0x62, 0x71);
const KEY_TAG = encodeUtf8('qed scoped key v2\0');
const HEAD_BYTES = 2 * U64_BYTES;
const KEY_AT = U64_BYTES;
const COUNT_AT = KEY_AT + REQUEST_KEY_BYTES;
const REQUEST_BYTES = COUNT_AT + U64_BYTES + DIGEST_BYTES + SEED_BYTES;
export const REQUEST_ROW_BYTES_MAX = HEAD_BYTES + ROW_REQUESTS * REQUEST_BYTES;

export const requestsFrom: Uint8Array = PREFIX;
export const requestsTo: Uint8Array = Uint8Array.of(0x62, 0x72);

export class IdempotencyTable {
  readonly #hash: Hash;
  readonly #reader: HistoryReader;
  readonly #index: IdempotencyIndex;
  readonly #keysMax: number;
  #table: RowSpan = { first: 0, next: 0, keys: 0, clock: 0, time: 0 };
  /** The clock of the oldest row, cached after it was read. */
  #oldest: { readonly row: number; readonly clock: number; readonly keys: number } | undefined;

  /**
   * `reader` gives access to the rows. `secret` has 8 bytes that clients cannot know
   * (idempotency-index.ts).
   */
  constructor(hash: Hash, reader: HistoryReader, secret: Uint8Array, keysMax = KEYS_MAX) {
    this.#hash = hash;
    this.#reader = reader;
    this.#index = new IdempotencyIndex(secret);
    this.#keysMax = keysMax;
  }

  /** Loads one stored row. Call it for all rows from `requestsFrom` to `requestsTo`, in order. */
  load(key: Uint8Array, value: Uint8Array): void {
    const row = key.length === PREFIX.length + U64_BYTES ? readU64(key, PREFIX.length) : undefined;
    const head = readHeader(value);
    const { first, next, keys } = this.#table;
    if (row === undefined || !head || (keys > 0 && row !== next))
      throw corrupt('invalid row in the idempotency table');
    this.#table = { ...head, first: keys > 0 ? first : row, next: row + 1, keys: keys + head.keys };
    const keyHashes: number[] = [];
    for (let at = HEAD_BYTES; at < value.length; at += REQUEST_BYTES)
      keyHashes.push(this.#index.hashOf(value, at + KEY_AT));
    this.#index.add(row, keyHashes);
  }

  get table(): RowSpan {
    return this.#table;
  }

  /**
   * Separates new requests from repeated ones. Changes nothing until `commit`. `time` is the time
   * of the new batch.
   */
  deduplicate(
    requests: readonly AppendRequest[],
    versionNext: number,
    time: number,
    rejections?: Rejections,
    check?: FinalCheck,
  ): Deduplicated {
    const { outcomes, count, keyHashes, fresh } = this.classify(requests, versionNext, rejections, check);
    const { table, writes } = this.#write(fresh, time);
    return { outcomes, count, keyHashes, table, writes };
  }

  /** Only requests logged before `versionNext` count as known, so this also serves past records. */
  classify(
    requests: readonly AppendRequest[],
    versionNext: number,
    rejections?: Rejections,
    check?: FinalCheck,
  ): Classified {
    const outcomes: Outcome[] = [];
    const fresh: KeyEntry[] = [];
    const keyHashes: number[] = [];
    const seen = new Set<number>();
    let next = versionNext;
    for (const [i, request] of requests.entries()) {
      const { seed } = request;
      const count = entryCountOf(request);
      const rejection = rejections?.[i];
      if (rejection) {
        outcomes.push({ versionFirst: next, count: 0, ...rejection });
        continue;
      }
      const keyed = this.#keyOf(request);
      if (keyed) {
        const { key, keyHash, content } = keyed;
        const before =
          (seen.has(keyHash) ? fresh.find((one) => equalBytes(one.key, key)) : undefined) ??
          this.#find(key, keyHash, versionNext);
        if (before) {
          outcomes.push(outcomeOfRetry(before, content));
          continue;
        }
      }
      const refusal = check?.(request, next);
      if (refusal) {
        outcomes.push({ versionFirst: next, count: 0, ...refusal });
        continue;
      }
      if (keyed) {
        const { key, keyHash, content } = keyed;
        seen.add(keyHash);
        keyHashes.push(keyHash);
        fresh.push({ key, versionFirst: next, count, content, seed });
      }
      outcomes.push({ versionFirst: next, count, kind: 'logged', seed: request.gateway ? undefined : seed });
      next += count;
    }
    return { outcomes, count: next - versionNext, keyHashes, fresh };
  }

  #keyOf(request: AppendRequest) {
    if (!request.key) return undefined;
    const key = scopedKey(this.#hash, request.key, request.writer);
    return { key, keyHash: this.#index.hashOf(key), content: this.#hash.digest(encodeContent(request)) };
  }

  commit({ table, keyHashes }: Deduplicated): void {
    const { next } = this.#table;
    for (let row = next, at = 0; row < table.next; row++, at += ROW_REQUESTS)
      this.#index.add(row, keyHashes.slice(at, at + ROW_REQUESTS));
    this.#index.dropBefore(table.first);
    this.#table = table;
  }

  #find(key: Uint8Array, keyHash: number, versionNext: number): KeyEntry | undefined {
    return this.#index.find(keyHash, (row) => {
      if (row < this.#table.first) return undefined;
      const value = this.#read(row);
      for (let at = HEAD_BYTES; at < value.length; at += REQUEST_BYTES) {
        if (!hasAt(value, at + KEY_AT, key)) continue;
        const known = readRequest(value, at);
        if (known.versionFirst < versionNext) return known;
      }
      return undefined;
    });
  }

  /** Undefined if deleted or not yet written. */
  row(row: number): Uint8Array | undefined {
    return this.#reader.get(rowKey(row));
  }

  #read(row: number): Uint8Array {
    const value = this.row(row);
    if (!value) throw corrupt(`row ${row} of the idempotency table is missing`);
    return value;
  }

  #write(fresh: readonly KeyEntry[], time: number): Pick<Deduplicated, 'table' | 'writes'> {
    const before = this.#table;
    if (fresh.length === 0) return { table: before, writes: [] };
    const clock = before.clock + Math.min(Math.max(time - before.time, 0), STEP_MS_MAX);
    const writes: Write[] = [];
    let { first, next } = before;
    let keys = before.keys + fresh.length;
    for (let at = 0; at < fresh.length; at += ROW_REQUESTS) {
      const value = encodeRow(clock, time, fresh.slice(at, at + ROW_REQUESTS));
      writes.push(put(rowKey(next++), value));
    }
    const firstMax = Math.min(before.next, first + EXPIRED_ROWS_MAX);
    for (; first < firstMax; first++) {
      const oldest = this.#headOf(first);
      if (clock - oldest.clock <= RETENTION_MS && keys <= this.#keysMax) break;
      keys -= oldest.keys;
      writes.push(del(rowKey(first)));
    }
    return { table: { first, next, keys, clock, time }, writes };
  }

  #headOf(row: number): { readonly clock: number; readonly keys: number } {
    if (this.#oldest?.row === row) return this.#oldest;
    const head = readHeader(this.#read(row));
    if (!head) throw corrupt(`row ${row} of the idempotency table is invalid`);
    this.#oldest = { row, ...head };
    return head;
  }
}

function outcomeOfRetry(original: KeyEntry, content: Uint8Array): Outcome {
  const { versionFirst, count, seed } = original;
  return equalBytes(original.content, content)
    ? { versionFirst, count, kind: 'repeated', seed }
    : { versionFirst, count, kind: 'conflict' };
}

function scopedKey(hash: Hash, key: Uint8Array, writer: string): Uint8Array {
  return hash.digest(concat(KEY_TAG, key, encodeUtf8(writer))).slice(0, REQUEST_KEY_BYTES);
}

function encodeRow(clock: number, time: number, requests: readonly KeyEntry[]): Uint8Array {
  const row = new ByteWriter(HEAD_BYTES + requests.length * REQUEST_BYTES).u64(clock).u64(time);
  for (const { key, versionFirst, count, content, seed } of requests)
    row.u64(versionFirst).bytes(key).u64(count).bytes(content).bytes(seed);
  return row.finish();
}

function readHeader(value: Uint8Array): Pick<RowSpan, 'clock' | 'time' | 'keys'> | undefined {
  const clock = readU64(value, 0);
  const time = readU64(value, U64_BYTES);
  const keys = (value.length - HEAD_BYTES) / REQUEST_BYTES;
  if (clock === undefined || time === undefined || !Number.isInteger(keys)) return undefined;
  return keys > 0 && keys <= ROW_REQUESTS ? { clock, time, keys } : undefined;
}

function readRequest(value: Uint8Array, at: number): KeyEntry {
  const row = new ByteReader(value.slice(at, at + REQUEST_BYTES), corrupt);
  return {
    versionFirst: row.u64(),
    key: row.bytes(REQUEST_KEY_BYTES),
    count: row.u64(),
    content: row.bytes(DIGEST_BYTES),
    seed: row.bytes(SEED_BYTES),
  };
}

export function rowKey(row: number): Uint8Array {
  return concat(PREFIX, encodeU64(row));
}

// --- State transfer

/**
 * Returns a function that checks the rows from another node one by one, for a log of `size` events.
 */
export function createRowCheck(size: number): (value: Uint8Array) => boolean {
  let clockMin = 0;
  let versionMin = 0;
  return (value) => {
    const head = readHeader(value);
    if (!head || head.clock < clockMin) return false;
    clockMin = head.clock;
    for (let at = HEAD_BYTES; at < value.length; at += REQUEST_BYTES) {
      const versionFirst = readU64(value, at);
      const count = readU64(value, at + COUNT_AT);
      if (versionFirst === undefined || !count || versionFirst < versionMin) return false;
      versionMin = versionFirst + count;
    }
    return versionMin <= size;
  };
}
