// Finds the row on disk that contains a request key. This is a hash table from keys to row numbers.
// It takes eight bytes of memory per key, no matter how much is stored on disk.
//
// A result is only a hint: the row may contain other keys or be deleted already. But if a key is
// not in the table, it is in no row.
//
// Rows are deleted in the order in which they were added. So the table consists of parts, each
// twice as large as the one before, up to a limit. A part is dropped when all of its rows are
// deleted, and nothing is ever moved or rebuilt.
//
// Clients choose the keys, so a keyed hash (HalfSipHash-2-4) prevents hash flooding.

/**
 * A slot holds 12 bits of the hash, never all zero, and 20 bits for the row, counted from the first
 * row of the part.
 */
const ROW_BITS = 20;
const ROW_MASK = 2 ** ROW_BITS - 1;
const KEYS_MIN = 4096;
const KEYS_MAX = 2 ** ROW_BITS;

interface Part {
  readonly firstRow: number;
  /** Twice the key capacity, for a load factor of 0.5. */
  readonly slots: Uint32Array;
  keys: number;
}

export class IdempotencyIndex {
  readonly #secret: DataView;
  /** Ordered from oldest to newest. */
  readonly #parts: Part[] = [];

  /** `secret` has 8 bytes. It can differ between nodes, and after a restart. */
  constructor(secret: Uint8Array) {
    this.#secret = new DataView(secret.buffer, secret.byteOffset, 8);
  }

  /** The hash of a key. Other keys may have the same one. */
  hashOf(key: Uint8Array, at = 0): number {
    return halfSipHash(this.#secret.getUint32(0), this.#secret.getUint32(4), key, at);
  }

  /**
   * Calls `look` for each row that may contain the key, newest first, until it returns a result.
   */
  find<Found>(keyHash: number, look: (row: number) => Found | undefined): Found | undefined {
    for (let at = this.#parts.length - 1; at >= 0; at--) {
      const { slots, firstRow } = this.#parts[at]!;
      for (
        let slot = keyHash & (slots.length - 1);
        slots[slot] !== 0;
        slot = (slot + 1) & (slots.length - 1)
      ) {
        const entry = slots[slot]!;
        if (entry >>> ROW_BITS !== fingerprintOf(keyHash)) continue;
        const found = look(firstRow + (entry & ROW_MASK));
        if (found !== undefined) return found;
      }
    }
    return undefined;
  }

  /**
   * Adds the keys of a row. Rows must come in order, and each has at least one key and far fewer
   * than a part can hold.
   */
  add(row: number, keyHashes: readonly number[]): void {
    let part = this.#parts.at(-1);
    if (!part || part.keys * 2 >= part.slots.length) {
      const keysMax = Math.min(KEYS_MAX, part ? part.slots.length : KEYS_MIN);
      part = { firstRow: row, slots: new Uint32Array(2 * keysMax), keys: 0 };
      this.#parts.push(part);
    }
    const { slots, firstRow } = part;
    for (const keyHash of keyHashes) {
      let slot = keyHash & (slots.length - 1);
      while (slots[slot] !== 0) slot = (slot + 1) & (slots.length - 1);
      slots[slot] = (fingerprintOf(keyHash) << ROW_BITS) | (row - firstRow);
    }
    part.keys += keyHashes.length;
  }

  /** Discards all rows before this one. */
  dropBefore(row: number): void {
    while (this.#parts.length > 1 && this.#parts[1]!.firstRow <= row) this.#parts.shift();
  }
}

function fingerprintOf(keyHash: number): number {
  return keyHash >>> ROW_BITS || 1;
}

/**
 * The hash of the 16 bytes at `at`. All inputs have this length, so the length is not part of the
 * hash.
 */
function halfSipHash(key0: number, key1: number, bytes: Uint8Array, at: number): number {
  let v0 = key0 | 0;
  let v1 = key1 | 0;
  let v2 = key0 ^ 0x6c796765;
  let v3 = key1 ^ 0x74656462;
  for (let word = 0; word < 5; word++) {
    const offset = at + 4 * word;
    const isLast = word === 4;
    const input = isLast
      ? 0
      : bytes[offset]! | (bytes[offset + 1]! << 8) | (bytes[offset + 2]! << 16) | (bytes[offset + 3]! << 24);
    if (isLast) v2 ^= 0xff;
    v3 ^= input;
    for (let round = isLast ? 4 : 2; round > 0; round--) {
      v0 = (v0 + v1) | 0;
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
      v0 = (v0 << 16) | (v0 >>> 16);
      v2 = (v2 + v3) | 0;
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
      v0 = (v0 + v3) | 0;
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
      v2 = (v2 + v1) | 0;
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
      v2 = (v2 << 16) | (v2 >>> 16);
    }
    v0 ^= input;
  }
  return (v1 ^ v3) >>> 0;
}
