// In-memory WAL index: the base, the hard state, and each record's term and location. Normal
// operation and recovery apply the same items in the same order, so they reach the same state.
//
//   base     the last record that may already be deleted. Everything after it is in the log
//   origin   the record before the first one listed here. Normally it equals the base
//
// During a recovery the origin can be greater than the base, because older segments were deleted.
// The records between the two are not listed. A later item must explain why they are missing: a new
// base, or records that replace them.
import {
  BASE,
  NOTE,
  readHardState,
  RECORD_TYPE_MAX,
  RESET,
  type Item,
  type Position,
  type SegmentHeader,
} from './segment.ts';
import { type HardState } from './hard-state.ts';

/** Where an item is stored, and the checksum needed to read and verify it alone. */
export interface ItemLocation {
  readonly segment: number;
  readonly at: number;
  readonly bytes: number;
  readonly chain: number;
}

export interface Slot extends ItemLocation {
  readonly term: number;
}

export class LogState {
  #base: Position;
  #origin: { readonly index: number; readonly term: number | undefined };
  #hardState: HardState;
  #note: Uint8Array | undefined;
  /** The first slot belongs to record `origin.index + 1`. */
  #slots: Slot[] = [];

  constructor(start: Pick<SegmentHeader, 'base' | 'last' | 'hardState'>) {
    this.#base = start.base;
    this.#origin = start.last;
    this.#hardState = start.hardState;
  }

  get base(): Position {
    return this.#base;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  get note(): Uint8Array | undefined {
    return this.#note;
  }

  get last(): Position {
    const index = this.#origin.index + this.#slots.length;
    return { index, term: this.termAt(index) ?? 0 };
  }

  /** The last missing index not explained by compaction or overwriting, if any. */
  get missingTo(): number | undefined {
    return this.#origin.index > this.#base.index ? this.#origin.index : undefined;
  }

  /** The term of a record, from the base on. Undefined for all others. */
  termAt(index: number): number | undefined {
    if (index === this.#base.index) return this.#base.term;
    return index === this.#origin.index ? this.#origin.term : this.slot(index)?.term;
  }

  slot(index: number): Slot | undefined {
    return this.#slots[index - this.#origin.index - 1];
  }

  /** Applies an item. If it is invalid, returns the reason and changes nothing. */
  apply(item: Item, location: ItemLocation): string | undefined {
    const hardState = readHardState(item);
    if (hardState) {
      if (hardState.term < this.#hardState.term) return `the term decreases to ${hardState.term}`;
      this.#hardState = hardState;
      return;
    }
    if (item.type === BASE) return this.#moveBase(item);
    if (item.type === RESET) return this.#reset(item);
    if (item.type === NOTE) {
      // Copied, because the payload is a view into the bytes of a whole segment.
      this.#note = item.payload.slice();
      return;
    }
    if (item.type > RECORD_TYPE_MAX) return `items of type ${item.type} are not known to this version`;
    return this.#put(item, location);
  }

  /** Adds a record at its index. It replaces the record there and deletes all records after it. */
  #put({ index, term }: Item, { segment, at, bytes, chain }: ItemLocation): string | undefined {
    const { last } = this;
    if (index > last.index + 1) return `record ${index} follows record ${last.index}`;
    if (index <= this.#base.index)
      return `record ${index} would replace one up to the base, ${this.#base.index}`;
    const before = this.termAt(index - 1);
    if (before !== undefined && term < before)
      return `the term decreases from ${before} to ${term} at record ${index}`;
    if (index <= this.#origin.index) this.#origin = { index: index - 1, term: before };
    this.#slots.length = index - this.#origin.index - 1;
    this.#slots.push({ segment, at, bytes, chain, term });
    return;
  }

  #moveBase({ index, term }: Position): string | undefined {
    const known = this.termAt(index);
    if (index > this.last.index || (known !== undefined && known !== term))
      return `the base, record ${index} of term ${term}, is not in the log`;
    if (index <= this.#base.index) return `the base decreases from ${this.#base.index} to ${index}`;
    this.#base = { index, term };
    if (index < this.#origin.index) return;
    this.#slots.splice(0, index - this.#origin.index);
    this.#origin = this.#base;
    return;
  }

  #reset({ index, term }: Position): string | undefined {
    if (index < this.#base.index) return `a reset to record ${index}, before the base, ${this.#base.index}`;
    this.#base = { index, term };
    this.#origin = this.#base;
    this.#slots = [];
    return;
  }
}
