// What a comparison keeps of each event of an export: about 100 bytes, whatever its payload.
import { concat, decodeUtf8, encodeUtf8 } from '../../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../../crypto/hash.ts';
import { PAYLOAD_SALT_BYTES } from '../../../protocol/audit-event.ts';
import { type PayloadStatus, type VerifiedEvent } from '../../../protocol/proofs/payloads.ts';
import { ENTRY_BYTES, writeEntry } from '../../../trees/history/entry.ts';
import { asLogged, type LoggedEvent } from '../../logged-event.ts';

/**
 * The byte ranges of a row. Only `entry` decides a verdict. The others pair events for the wording,
 * so half a digest is enough.
 */
const COLUMNS = {
  /** The hash of the entry, which commits to the payload, the header and the time. */
  entry: { start: 0, end: 32 },
  /** The hash of the payload without its salt, if the file has it. No tenant key changes it. */
  payload: { start: 32, end: 48 },
  /**
   * The hash of the kind, the tenant ID and the logged digest, which outlive an erasure. The digest
   * alone does not identify content: logged unblinded, an event's blinding input has the same one.
   */
  digest: { start: 48, end: 64 },
} as const;
export type Column = keyof typeof COLUMNS;

const ROW_BYTES = 64;
/** Rows are allocated in blocks, so that growing never copies them. */
const BLOCK_ROWS = 1_024;

const UNKNOWN_TENANT = new Uint8Array(0);

const entry = new Uint8Array(ENTRY_BYTES);
const digest = new Uint8Array(DIGEST_BYTES);

/** One row for each event, in the order of the file: by ascending or by descending version. */
export class EventDigests {
  readonly #hash: Hash;
  readonly #blocks: Uint8Array[] = [];
  readonly #erasuresByVersion = new Map<number, LoggedEvent['erasure']>();
  readonly versions: number[] = [];
  readonly statuses: (PayloadStatus | undefined)[] = [];
  /** Expiry dates in Unix ms, or Infinity for an event without one. */
  readonly expiries: number[] = [];
  readonly erasures: LoggedEvent['erasure'][] = [];

  constructor(hash: Hash) {
    this.#hash = hash;
  }

  get count(): number {
    return this.versions.length;
  }

  add(event: VerifiedEvent): void {
    const row = this.count;
    if (offsetOf(row) === 0) this.#blocks.push(new Uint8Array(BLOCK_ROWS * ROW_BYTES));
    const write = (column: Column, bytes: Uint8Array) => {
      const { start, end } = COLUMNS[column];
      this.#blockOf(row).set(bytes.subarray(0, end - start), offsetOf(row) + start);
    };
    write('entry', this.#digestOf(writeEntry(entry, event)));
    if (event.payload) write('payload', this.#digestOf(withoutSalt(event.payload)));
    const tenantId = event.decodedHeader?.tenantId ?? UNKNOWN_TENANT;
    write('digest', this.#digestOf(concat(Uint8Array.of(event.kind), tenantId, event.eventDigest)));
    this.versions.push(event.version);
    this.statuses.push(event.status);
    const expiresAt = event.decodedHeader?.expiresAt ?? 0;
    this.expiries.push(expiresAt > 0 ? expiresAt : Infinity);
    const { erasure } = event;
    if (erasure && !this.#erasuresByVersion.has(erasure.version))
      this.#erasuresByVersion.set(erasure.version, asLogged(event, true).erasure);
    this.erasures.push(erasure && this.#erasuresByVersion.get(erasure.version));
  }

  /** All rows, by ascending version. */
  rows(): Uint32Array {
    const rows = new Uint32Array(this.count).map((_, row) => row);
    return this.count > 1 && this.versions[0]! > this.versions[1]! ? rows.reverse() : rows;
  }

  /** Orders a row and a row of `other` by one column. Returns 0 if they are equal. */
  compare(column: Column, row: number, other: EventDigests, otherRow: number): number {
    const { start, end } = COLUMNS[column];
    const block = this.#blockOf(row);
    const otherBlock = other.#blockOf(otherRow);
    for (let at = start; at < end; at++) {
      const order = block[offsetOf(row) + at]! - otherBlock[offsetOf(otherRow) + at]!;
      if (order !== 0) return order;
    }
    return 0;
  }

  #blockOf(row: number): Uint8Array {
    return this.#blocks[Math.floor(row / BLOCK_ROWS)]!;
  }

  /** The result is valid until the next call. */
  #digestOf(bytes: Uint8Array): Uint8Array {
    this.#hash.digestTo(bytes, digest, 0);
    return digest;
  }
}

const SALT_START = encodeUtf8('"salt":"');

/**
 * Cuts the value of the last `salt` field out of a payload. Recording an event again gives it a new
 * salt, so every event of a log that was rebuilt in that way would read as removed.
 */
function withoutSalt(payload: Uint8Array): Uint8Array {
  for (let end = payload.length; end >= SALT_START.length + 2 * PAYLOAD_SALT_BYTES; end--) {
    const start = end - 2 * PAYLOAD_SALT_BYTES;
    let matched = 0;
    while (
      matched < SALT_START.length &&
      payload[start - SALT_START.length + matched] === SALT_START[matched]
    )
      matched++;
    if (matched === SALT_START.length && /^[0-9a-f]+$/.test(decodeUtf8(payload.subarray(start, end)) ?? ''))
      return concat(payload.subarray(0, start), payload.subarray(end));
  }
  return payload;
}

const offsetOf = (row: number): number => (row % BLOCK_ROWS) * ROW_BYTES;

/** Walks two sorted lists of rows, and visits the pairs that are equal. No row is visited twice. */
export function joinSorted(
  left: Uint32Array,
  right: Uint32Array,
  compare: (leftRow: number, rightRow: number) => number,
  visit: (leftRow: number, rightRow: number) => void,
): void {
  for (let i = 0, j = 0; i < left.length && j < right.length;) {
    const order = compare(left[i]!, right[j]!);
    if (order === 0) visit(left[i]!, right[j]!);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
}

/** Visits the rows of each version that both files have. */
export function joinVersions(
  left: EventDigests,
  right: EventDigests,
  visit: (leftRow: number, rightRow: number, isSameEntry: boolean) => void,
): void {
  joinSorted(
    left.rows(),
    right.rows(),
    (row, other) => left.versions[row]! - right.versions[other]!,
    (row, other) => visit(row, other, left.compare('entry', row, right, other) === 0),
  );
}
