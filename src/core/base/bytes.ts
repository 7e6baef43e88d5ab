// Bounds-checked cursors for binary formats. Integers are big-endian, a u64 is at most 2^53 - 1,
// and a "sized" string is u32 length ‖ bytes. Browser-compatible.
import { assert } from './errors.ts';

export const U64_BYTES = 8;

/** True for an integer from 0 to 2^53 - 1, which every version, size, index and time must be. */
export function isSize(value: unknown): value is number {
  return Number.isSafeInteger(value) && !Object.is(value, -0) && Number(value) >= 0;
}

export function writeU64(bytes: Uint8Array, at: number, value: number): void {
  // Hot path for every record and row: build the message only on failure.
  if (!isSize(value)) assert(false, `${String(value)} is not a non-negative safe integer`);
  if (at < 0 || at + U64_BYTES > bytes.length) assert(false, `8 bytes at ${at} of ${bytes.length}`);
  writeU32(bytes, at, Math.floor(value / 2 ** 32));
  writeU32(bytes, at + 4, value);
}

function writeU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/**
 * Reads the u64 at offset `at`. Returns undefined if fewer than 8 bytes remain there, or the value
 * exceeds 2^53 - 1.
 */
export function readU64(bytes: Uint8Array, at = 0): number | undefined {
  if (at < 0 || at + U64_BYTES > bytes.length) return undefined;
  const high = readU32(bytes, at);
  return high < 2 ** 21 ? high * 2 ** 32 + readU32(bytes, at + 4) : undefined;
}

function readU32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}

export function varintBytes(value: number): number {
  return value < 128 ? 1 : 1 + varintBytes(Math.floor(value / 128));
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/**
 * Reads a u64. Unlike `readU64`, accepts a value above 2^53 - 1, and rounds it to at least 2^53.
 */
export function getU64(view: DataView, at: number): number {
  return view.getUint32(at) * 2 ** 32 + view.getUint32(at + 4);
}

/** Writes a u64. Unlike `writeU64`, does not validate the value. */
export function setU64(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / 2 ** 32));
  view.setUint32(at + 4, value);
}

/**
 * Copies `length` bytes, a multiple of 4, in 32-bit words. For a digest, this is faster than a byte
 * loop or `set`.
 */
export function copyWords(source: DataView, from: number, out: DataView, at: number, length: number): void {
  for (let i = 0; i < length; i += 4) out.setInt32(at + i, source.getInt32(from + i, true), true);
}

/**
 * The value of each hex digit by character code, and -1 for other characters. A lookup is faster
 * than range checks, whose branches the CPU mispredicts on random digests.
 */
const hexValues = Int8Array.from({ length: 128 }, (_, code) =>
  '0123456789abcdef'.indexOf(String.fromCharCode(code)),
);

/** Decodes lower-case hex, of exactly `length` bytes if given. Undefined for any other text. */
export function decodeHex(text: string, length = text.length / 2): Uint8Array | undefined {
  if (text.length !== length * 2 || !Number.isInteger(length)) return undefined;
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length; at++) {
    const high = hexValues[text.charCodeAt(2 * at)] ?? -1;
    const low = hexValues[text.charCodeAt(2 * at + 1)] ?? -1;
    if (high < 0 || low < 0) return undefined;
    bytes[at] = 16 * high + low;
  }
  return bytes;
}

/**
 * Reads a byte array from front to back. Returned byte strings are views of the input, not copies.
 */
export class ByteReader {
  readonly #bytes: Uint8Array;
  readonly #malformed: (reason: string) => Error;
  #buffer: ArrayBufferLike | undefined;
  #start = 0;
  #offset = 0;

  /** `malformed` creates the error that is thrown for invalid input. */
  constructor(bytes: Uint8Array, malformed: (reason: string) => Error) {
    this.#bytes = bytes;
    this.#malformed = malformed;
  }

  get offset(): number {
    return this.#offset;
  }

  get remaining(): number {
    return this.#bytes.length - this.#offset;
  }

  u8(): number {
    return this.#bytes[this.#advance(1)]!;
  }

  u16(): number {
    return this.u8() * 0x100 + this.u8();
  }

  u32(): number {
    return readU32(this.#bytes, this.#advance(4));
  }

  u64(): number {
    return readU64(this.#bytes, this.#advance(U64_BYTES)) ?? this.fail('an integer exceeds 2^53 - 1');
  }

  /** Reads a minimally encoded unsigned LEB128 number of at most 2^53 - 1. */
  varint(): number {
    if ((this.#bytes[this.#offset] ?? 128) < 128) return this.#bytes[this.#offset++]!;
    for (let value = 0, scale = 1; scale <= 2 ** 49; scale *= 128) {
      const byte = this.u8();
      value += (byte & 127) * scale;
      if (byte === 0 && scale > 1) this.fail('an integer is not minimally encoded');
      if (byte < 128 && value <= Number.MAX_SAFE_INTEGER) return value;
    }
    return this.fail('an integer exceeds 2^53 - 1');
  }

  flag(): boolean {
    const value = this.u8();
    return value <= 1 ? value === 1 : this.fail('a flag is neither 0 nor 1');
  }

  /** Reads a u8 index into `values`. */
  oneOf<Value>(values: readonly Value[]): Value {
    return values[this.u8()] ?? this.fail('unknown type');
  }

  bytes(length: number): Uint8Array {
    // Constructing the view from the cached buffer is twice as fast as `subarray`.
    if (!this.#buffer) {
      this.#buffer = this.#bytes.buffer;
      this.#start = this.#bytes.byteOffset;
    }
    return new Uint8Array(this.#buffer, this.#start + this.#advance(length), length);
  }

  sized(): Uint8Array {
    return this.bytes(this.u32());
  }

  /** Returns the offset of the skipped bytes. */
  skip(length: number): number {
    return this.#advance(length);
  }

  rest(): Uint8Array {
    return this.bytes(this.remaining);
  }

  /** Reads items until the input ends. `read` must consume at least one byte. */
  repeat<Item>(read: () => Item, countMax = Infinity): Item[] {
    const items: Item[] = [];
    while (this.remaining > 0) items.push(items.length < countMax ? read() : this.fail('too many items'));
    return items;
  }

  end(): void {
    if (this.remaining > 0) this.fail('trailing bytes');
  }

  fail(reason: string): never {
    throw this.#malformed(reason);
  }

  #advance(length: number): number {
    if (!(length >= 0 && length <= this.remaining)) this.fail('truncated data');
    this.#offset += length;
    return this.#offset - length;
  }
}

/**
 * The error is preallocated, because capturing a stack trace costs more than decoding a message.
 */
const MALFORMED = new Error('malformed input');
const malformedInput = (): Error => MALFORMED;

/** Decodes all of `bytes`. Returns undefined if the reader fails or bytes are left over. */
export function tryDecode<Value>(bytes: Uint8Array, read: (reader: ByteReader) => Value): Value | undefined {
  const reader = new ByteReader(bytes, malformedInput);
  try {
    const value = read(reader);
    reader.end();
    return value;
  } catch (error) {
    if (error === MALFORMED) return undefined;
    throw error;
  }
}

/** Appends to a growing buffer. With the exact `capacity`, it allocates once and never copies. */
export class ByteWriter {
  #bytes: Uint8Array;
  #view: DataView | undefined;
  #offset = 0;

  /** Takes a capacity, or the buffer to start with. */
  constructor(capacity: number | Uint8Array = 64) {
    this.#bytes = typeof capacity === 'number' ? new Uint8Array(capacity) : capacity;
  }

  get offset(): number {
    return this.#offset;
  }

  u8(value: number): this {
    return this.#integer(value, 1, 0xff);
  }

  u16(value: number): this {
    return this.#integer(value, 2, 0xffff);
  }

  u32(value: number): this {
    return this.#integer(value, 4, 0xffffffff);
  }

  u64(value: number): this {
    const at = this.#reserve(U64_BYTES);
    writeU64(this.#bytes, at, value);
    return this;
  }

  varint(value: number): this {
    if (!isSize(value)) assert(false, `${String(value)} is not a non-negative safe integer`);
    let rest = value;
    for (; rest >= 128; rest = Math.floor(rest / 128)) this.#byte((rest & 127) | 128);
    return this.#byte(rest);
  }

  flag(value: boolean): this {
    return this.u8(value ? 1 : 0);
  }

  bytes(value: Uint8Array): this {
    const at = this.#reserve(value.length);
    this.#bytes.set(value, at);
    return this;
  }

  sized(value: Uint8Array): this {
    return this.u32(value.length).bytes(value);
  }

  ascii(text: string): this {
    const at = this.#reserve(text.length);
    const bytes = this.#bytes;
    for (let i = 0; i < text.length; i++) bytes[at + i] = text.charCodeAt(i);
    return this;
  }

  /** Appends `length` bytes of `source`. For a few bytes, this is faster than creating a view. */
  copy(source: Uint8Array, from: number, length: number): this {
    const at = this.#reserve(length);
    const bytes = this.#bytes;
    for (let i = 0; i < length; i++) bytes[at + i] = source[from + i]!;
    return this;
  }

  /** Appends `length` bytes of `source` in 32-bit words: see `copyWords`. */
  words(source: DataView, from: number, length: number): this {
    const at = this.#reserve(length);
    copyWords(source, from, (this.#view ??= viewOf(this.#bytes)), at, length);
    return this;
  }

  finish(): Uint8Array {
    return this.#offset === this.#bytes.length ? this.#bytes : this.#bytes.slice(0, this.#offset);
  }

  #byte(value: number): this {
    const at = this.#reserve(1);
    this.#bytes[at] = value;
    return this;
  }

  #integer(value: number, width: number, max: number): this {
    if (value >>> 0 !== value || value > max) assert(false, `${value} is not an integer from 0 to ${max}`);
    const at = this.#reserve(width);
    for (let i = 0; i < width; i++) this.#bytes[at + i] = value >>> (8 * (width - 1 - i));
    return this;
  }

  /** Makes room for `length` more bytes, and returns their offset. May replace the buffer. */
  #reserve(length: number): number {
    this.#offset += length;
    if (this.#offset > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(this.#offset, 2 * this.#bytes.length));
      grown.set(this.#bytes);
      this.#bytes = grown;
      this.#view = undefined;
    }
    return this.#offset - length;
  }
}

/** True if `part` occurs in `bytes` at this offset. */
export function hasAt(bytes: Uint8Array, at: number, part: Uint8Array): boolean {
  for (let i = 0; i < part.length; i++) if (bytes[at + i] !== part[i]) return false;
  return true;
}

/** Compares two ranges without making views of them. Both must lie within their arrays. */
export function isSameAt(a: Uint8Array, aAt: number, b: Uint8Array, bAt: number, length: number): boolean {
  for (let i = 0; i < length; i++) if (a[aAt + i] !== b[bAt + i]) return false;
  return true;
}

export const parserOf = (bytes: Uint8Array): ByteReader =>
  new ByteReader(bytes, (reason) => new Error(reason));
