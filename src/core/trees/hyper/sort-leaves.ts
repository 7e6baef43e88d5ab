// Sorts leaves by key. Keys are hashes, so their first bits decide nearly every comparison. These
// bits and the position of the leaf are packed into one double, and the doubles are sorted
// natively. Only keys that agree in these bits are compared in full.
import { DEPTH_MAX } from './verify.ts';
import { bitOf, firstDifferingBit, prefixOf } from './leaf.ts';

/** Doubles represent integers exactly up to 2^53. */
const EXACT_BITS = 53;

/**
 * The numbers of the first `count` leaves in the order of their keys. Equal keys keep their order.
 */
export function sortByKey(stride: number, leaves: Int32Array, count: number): Int32Array {
  const order = new Int32Array(count);
  if (count < 2) return order;
  const positionRange = 2 ** Math.ceil(Math.log2(count));
  const prefixBits = Math.min(32, EXACT_BITS - Math.log2(positionRange));
  const prefixDivisor = 2 ** (32 - prefixBits);
  const sortable = new Float64Array(count);
  for (let i = 0; i < count; i++)
    sortable[i] = Math.floor(prefixOf(leaves, i * stride) / prefixDivisor) * positionRange + i;
  sortable.sort();
  for (let i = 0; i < count; i++) order[i] = sortable[i]! % positionRange;

  const compare = (a: number, b: number): number => {
    const bit = firstDifferingBit(leaves, a * stride, leaves, b * stride);
    if (bit === DEPTH_MAX) return a - b;
    return bitOf(leaves, a * stride, bit) - bitOf(leaves, b * stride, bit);
  };
  let runStart = 0;
  for (let i = 1; i <= count; i++) {
    if (i < count && samePrefix(sortable[i]!, sortable[runStart]!, positionRange)) continue;
    if (i - runStart > 1) order.subarray(runStart, i).sort(compare);
    runStart = i;
  }
  return order;
}

function samePrefix(a: number, b: number, positionRange: number): boolean {
  return Math.floor(a / positionRange) === Math.floor(b / positionRange);
}
