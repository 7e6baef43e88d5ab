// Leaves of the hyper tree, as records of ten 32-bit words in larger arrays: u64 version,
// big-endian, then the key. With the leaf tag in front, these 40 bytes are the input of the leaf's
// hash. Functions take the array and the word at which the record begins.
//
// Leaves of a latest-wins tree end with a u64 count, which is not hashed. `stride` is the number of
// words per leaf in a tree, in memory and in its files.
import { DEPTH_MAX } from './verify.ts';
import { copyHash } from './slab.ts';

export const LEAF_WORDS = 10;
export const COUNTED_WORDS = 12;
const KEY_AT = 2;
const KEY_WORDS = 8;

const isLittle = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1;

/** Converts a word between big-endian and native byte order. */
function bigEndian(word: number): number {
  if (!isLittle) return word;
  return (word << 24) | ((word & 0xff00) << 8) | ((word >>> 8) & 0xff00) | (word >>> 24);
}

function writeNumber(to: Int32Array, at: number, value: number): void {
  to[at] = bigEndian(Math.floor(value / 0x100000000));
  to[at + 1] = bigEndian(value | 0);
}

function readNumber(from: Int32Array, at: number): number {
  return (bigEndian(from[at]!) >>> 0) * 0x100000000 + (bigEndian(from[at + 1]!) >>> 0);
}

export const versionOf = readNumber;
export const setVersion = writeNumber;
export const countOf = (leaves: Int32Array, at: number): number => readNumber(leaves, at + LEAF_WORDS);

export function setCount(leaves: Int32Array, at: number, count: number): void {
  writeNumber(leaves, at + LEAF_WORDS, count);
}

/** Makes leaves of keys, which have 32 bytes each. Key i has the version `firstVersion + i`. */
export function leavesOf(keys: Uint8Array, firstVersion: number, stride = LEAF_WORDS): Int32Array {
  // Copy, because the keys may not be word-aligned.
  const words = new Int32Array(new Uint8Array(keys).buffer);
  const leaves = new Int32Array((words.length / KEY_WORDS) * stride);
  for (let i = 0; i < words.length / KEY_WORDS; i++) {
    writeNumber(leaves, i * stride, firstVersion + i);
    copyHash(words, i * KEY_WORDS, leaves, i * stride + KEY_AT);
  }
  return leaves;
}

/** Copies the hashed part of a leaf. */
export function copyLeaf(from: Int32Array, at: number, to: Int32Array, toAt: number): void {
  to[toAt] = from[at]!;
  to[toAt + 1] = from[at + 1]!;
  copyHash(from, at + KEY_AT, to, toAt + KEY_AT);
}

/** Copies a leaf with its count, if it has one. */
export function copyWhole(stride: number, from: Int32Array, at: number, to: Int32Array, toAt: number): void {
  copyLeaf(from, at, to, toAt);
  if (stride === LEAF_WORDS) return;
  to[toAt + LEAF_WORDS] = from[at + LEAF_WORDS]!;
  to[toAt + LEAF_WORDS + 1] = from[at + LEAF_WORDS + 1]!;
}

/** The first 32 bits of the key, as an unsigned number. */
export function prefixOf(leaves: Int32Array, at: number): number {
  return bigEndian(leaves[at + KEY_AT]!) >>> 0;
}

export function bitOf(leaves: Int32Array, at: number, bit: number): number {
  return (bigEndian(leaves[at + KEY_AT + (bit >>> 5)]!) >>> (31 - (bit & 31))) & 1;
}

/** The first bit in which the keys of two leaves differ; 256 if they are equal. */
export function firstDifferingBit(a: Int32Array, aAt: number, b: Int32Array, bAt: number): number {
  for (let i = KEY_AT; i < LEAF_WORDS; i++) {
    const difference = a[aAt + i]! ^ b[bAt + i]!;
    if (difference !== 0) return 32 * (i - KEY_AT) + Math.clz32(bigEndian(difference));
  }
  return DEPTH_MAX;
}

/** True if the key of leaf `a` sorts before that of leaf `b`. */
export function isLess(a: Int32Array, aAt: number, b: Int32Array, bAt: number): boolean {
  const bit = firstDifferingBit(a, aAt, b, bAt);
  return bit < DEPTH_MAX && bitOf(a, aAt, bit) === 0;
}

export function isSameKey(a: Int32Array, aAt: number, b: Int32Array, bAt: number): boolean {
  return firstDifferingBit(a, aAt, b, bAt) === DEPTH_MAX;
}

/** The offset of the leaf with the key of leaf `key` among `count` sorted leaves, or -1. */
export function findKey(
  stride: number,
  sorted: Int32Array,
  count: number,
  key: Int32Array,
  keyAt: number,
): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const bit = firstDifferingBit(key, keyAt, sorted, middle * stride);
    if (bit === DEPTH_MAX) return middle * stride;
    if (bitOf(key, keyAt, bit) === 0) high = middle;
    else low = middle + 1;
  }
  return -1;
}

/** Checksum of a leaf. Checksums are additive, so they can be computed for any subset of leaves. */
export function checksumOf(stride: number, leaves: Int32Array, at: number): number {
  let sum = 0x51ed270b;
  for (let i = 0; i < stride; i++) {
    sum = Math.imul(sum ^ leaves[at + i]!, 0x2c1b3c6d);
    sum ^= sum >>> 15;
  }
  return sum;
}
