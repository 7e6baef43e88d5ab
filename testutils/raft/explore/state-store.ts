// The states that a search has found, in the order of discovery. A state is a row of integers.
import type { Inboxes } from './inboxes.ts';
import { mix } from './plain-data.ts';

/** The columns of a row. Each node has two more: see `nodeColumn` and `inboxColumn`. */
export const HISTORY = 0;
/** The bits of the budget that are left. */
export const TOKENS = 1;
/** The state from which this one was first reached, the node that moved, and its event. */
export const PARENT = 2;
export const MOVER = 3;
export const EVENT = 4;
/** The next state in the same bucket, or `END` or `COVERED`. */
const NEXT = 5;
const END = 0;
const COVERED = -1;

/** The column of the node at a place, counted from 0. */
export const nodeColumn = (place: number): number => 6 + 2 * place;
export const inboxColumn = (place: number): number => 7 + 2 * place;

/**
 * One state covers another if both have the same nodes and history, and the first has at least the
 * messages and the budget of the second. States are numbered from 1.
 */
export class StateStore {
  count = 0;
  readonly width: number;
  readonly #inboxes: Inboxes;
  readonly #rows: Int32Array;
  readonly #buckets: Int32Array;

  constructor(nodeCount: number, capacity: number, inboxes: Inboxes) {
    this.width = nodeColumn(nodeCount);
    this.#inboxes = inboxes;
    this.#rows = new Int32Array((capacity + 1) * this.width);
    this.#buckets = new Int32Array(2 ** Math.ceil(Math.log2(capacity)));
  }

  row(state: number): Int32Array {
    return this.#rows.subarray(state * this.width, (state + 1) * this.width);
  }

  /** True if a later state covers this one. */
  isReplaced(state: number): boolean {
    return this.#rows[state * this.width + NEXT] === COVERED;
  }

  /** True if some stored state covers the row. */
  covers(row: Int32Array): boolean {
    const rows = this.#rows;
    for (let state = this.#buckets[this.#bucketOf(row)]!; state !== END;) {
      const start = state * this.width;
      if (this.#isCovering(rows, start, row, 0)) return true;
      state = rows[start + NEXT]!;
    }
    return false;
  }

  /** Stores a row, which replaces the states that it covers. */
  add(row: Int32Array): void {
    const rows = this.#rows;
    const bucket = this.#bucketOf(row);
    let link = ++this.count * this.width + NEXT;
    rows.set(row, link - NEXT);
    rows[link] = this.#buckets[bucket]!;
    this.#buckets[bucket] = this.count;
    while (rows[link] !== END) {
      const start = rows[link]! * this.width;
      if (this.#isCovering(row, 0, rows, start)) {
        rows[link] = rows[start + NEXT]!;
        rows[start + NEXT] = COVERED;
      } else {
        link = start + NEXT;
      }
    }
  }

  #bucketOf(row: Int32Array): number {
    let hash = mix(0, row[HISTORY]!);
    for (let column = nodeColumn(0); column < this.width; column += 2) hash = mix(hash, row[column]!);
    return hash & (this.#buckets.length - 1);
  }

  #isCovering(a: Int32Array, aStart: number, b: Int32Array, bStart: number): boolean {
    if (a[aStart + HISTORY] !== b[bStart + HISTORY] || b[bStart + TOKENS]! & ~a[aStart + TOKENS]!)
      return false;
    for (let column = nodeColumn(0); column < this.width; column += 2)
      if (a[aStart + column] !== b[bStart + column]) return false;
    for (let column = inboxColumn(0); column < this.width; column += 2)
      if (!this.#inboxes.includes(a[aStart + column]!, b[bStart + column]!)) return false;
    return true;
  }
}
