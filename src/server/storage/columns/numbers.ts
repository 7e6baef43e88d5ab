// Lists of numbers, stored in the narrowest type that holds them all. They have the byte order of
// the machine, so reading one takes no decoding. Columns never leave their node.

export type Integers = Uint8Array | Uint16Array | Uint32Array;

const UINT32_MAX = 0xffffffff;

export function bytesOf({ buffer, byteOffset, byteLength }: ArrayBufferView): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}

/** The same bytes at an address at which any typed array can start. */
export function aligned(bytes: Uint8Array): Uint8Array {
  return bytes.byteOffset % 8 === 0 ? bytes : new Uint8Array(bytes);
}

/** A growing list of unsigned 32-bit integers, which widens its type on demand. */
export class IntegerList {
  #items: Integers = new Uint8Array(16);
  #valueMax = 0xff;
  #length = 0;

  push(value: number): void {
    if (value > this.#valueMax || this.#length === this.#items.length) this.#makeRoom(value);
    this.#items[this.#length++] = value;
  }

  items(): Integers {
    return this.#items.subarray(0, this.#length);
  }

  #makeRoom(value: number): void {
    const capacity = this.#items.length * (this.#length === this.#items.length ? 2 : 1);
    const items = allocate(capacity, Math.max(value, this.#valueMax));
    items.set(this.#items);
    this.#items = items;
    this.#valueMax = 256 ** items.BYTES_PER_ELEMENT - 1;
  }
}

function allocate(length: number, valueMax: number): Integers {
  if (valueMax <= 0xff) return new Uint8Array(length);
  return valueMax <= 0xffff ? new Uint16Array(length) : new Uint32Array(length);
}

/** The integers, then one byte with their width. */
export function encodeIntegers(integers: Integers): Uint8Array {
  return Buffer.concat([bytesOf(integers), Uint8Array.of(integers.BYTES_PER_ELEMENT)]);
}

export function decodeIntegers(bytes: Uint8Array): Integers {
  const { buffer, byteOffset, length } = aligned(bytes);
  const width = bytes[length - 1]!;
  const count = (length - 1) / width;
  if (width === 1) return new Uint8Array(buffer, byteOffset, count);
  return width === 2
    ? new Uint16Array(buffer, byteOffset, count)
    : new Uint32Array(buffer, byteOffset, count);
}

/** The least and the greatest number. Both are NaN if any number is. */
export function boundsOf(numbers: ArrayLike<number>): [least: number, greatest: number] {
  let least = Infinity;
  let greatest = -Infinity;
  for (let i = 0; i < numbers.length; i++) {
    least = Math.min(least, numbers[i]!);
    greatest = Math.max(greatest, numbers[i]!);
  }
  return [least, greatest];
}

/**
 * For large integers that are usually close together, such as times: the least of them, then their
 * distances from it. If those do not fit in 32 bits, NaN and then the numbers themselves.
 */
export function encodeNumbers(numbers: readonly number[]): Uint8Array {
  const [least, greatest] = boundsOf(numbers);
  if (!(greatest - least <= UINT32_MAX)) return bytesOf(new Float64Array([NaN].concat(numbers)));
  const distances = allocate(numbers.length, greatest - least);
  for (let i = 0; i < numbers.length; i++) distances[i] = numbers[i]! - least;
  return Buffer.concat([bytesOf(Float64Array.of(least)), encodeIntegers(distances)]);
}

export function decodeNumbers(bytes: Uint8Array): Float64Array {
  const { buffer, byteOffset, length } = aligned(bytes);
  const least = new Float64Array(buffer, byteOffset, 1)[0]!;
  if (Number.isNaN(least)) return new Float64Array(buffer, byteOffset + 8, length / 8 - 1);
  const numbers = new Float64Array(decodeIntegers(new Uint8Array(buffer, byteOffset + 8, length - 8)));
  for (let i = 0; i < numbers.length; i++) numbers[i]! += least;
  return numbers;
}
