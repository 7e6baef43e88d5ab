// Reads one column: a dictionary of its distinct values, and entries that say which row has which.
// A test runs once for each distinct value, and not at all where the word filter rules it out.
import { suffixExpression, type Literals } from '../../../core/search/pattern.ts';
import { Page } from './dictionary.ts';
import { COLUMN_SECTION } from './format.ts';
import { decodeIntegers, decodeNumbers, type Integers } from './numbers.ts';
import { type Checkpoint } from './question.ts';
import { RowSet } from './row-set.ts';
import { wordsOf } from './word-filter.ts';

/** The values that are visited between checkpoints, in characters. */
const CHECKPOINT_CHARS = 2_048;
/**
 * Maximum number of pages that are cheap to test and to keep. A larger dictionary is read a page at
 * a time.
 */
const FEW_PAGES = 2;
/**
 * A needle can cost its length for each character of a page, so it is only the end of a long
 * literal. Paths and resource names differ most there.
 */
const NEEDLE_CHARS_MAX = 64;

/** What some reading of a value must contain to fit a pattern. */
export interface Clue {
  readonly words: readonly number[];
  /** Finds the end of the longest literal. */
  readonly needle: RegExp | undefined;
  /** The value is only a part of the stored text, where escapes can hide its words. */
  readonly isEmbedded?: boolean;
}

export interface ValueTest {
  readonly accepts: (value: string) => boolean;
  /** Every accepted value has at least one of these. They only save work. */
  readonly clues?: readonly Clue[] | undefined;
  /** Replaces `accepts` for the values whose time the column stores. */
  readonly acceptsTime?: ((time: number) => boolean) | undefined;
}

/** Needs no dictionary. */
export const ANY_VALUE: ValueTest = { accepts: () => true };

/** For a pattern whose matches do not split words, except at a wildcard. */
export function clueOf(literals: Literals): Clue {
  const longest = literals.reduce((a, b) => (b.length > a.length ? b : a), '');
  const needle = longest === '' ? undefined : suffixExpression(longest, NEEDLE_CHARS_MAX);
  return { words: wordsOf(literals), needle };
}

function needleOfAny(clues: readonly Clue[]): RegExp | undefined {
  if (clues.length === 1) return clues[0]!.needle;
  const sources = clues.map(({ needle }) => needle?.source);
  return sources.includes(undefined) ? undefined : new RegExp(sources.join('|'), 'giu');
}

/** Parallel lists, ascending by row. A row can have several entries, even equal ones. */
export interface Entries {
  readonly rows: Uint16Array;
  readonly codes: Integers;
  /** True if entry n belongs to row n. */
  readonly isDense: boolean;
}

/** What a column needs of its group. */
interface Sections {
  readonly header: { readonly rowCount: number };
  readonly checkpoint: Checkpoint;
  section(index: number): Uint8Array;
  mayHave(section: number, clues: readonly Clue[] | undefined): boolean;
}

const EVERY_ROW = new Uint16Array(65_536).map((_, row) => row);
const NO_ENTRIES: Entries = { rows: new Uint16Array(0), codes: new Uint8Array(0), isDense: true };

export class Column {
  readonly #group: Sections;
  readonly #firstSection: number;
  readonly #pageCount: number;
  readonly #pages: (Page | undefined)[] = [];
  #ends: Integers | undefined;
  #entries: Entries | undefined;

  /** A column without values has no sections. */
  constructor(group: Sections, firstSection: number, endSection: number) {
    this.#group = group;
    this.#firstSection = firstSection;
    this.#pageCount = Math.max(0, endSection - firstSection - COLUMN_SECTION.firstPage);
  }

  isEmpty(): boolean {
    return this.#pageCount === 0;
  }

  valueCount(): number {
    return this.isEmpty() ? 0 : this.#pageEnds().at(-1)!;
  }

  entries(): Entries {
    return this.isEmpty() ? NO_ENTRIES : (this.#entries ??= this.#readEntries());
  }

  /** By code. With `within`, it has only the values of those rows. */
  values(within?: RowSet): string[] {
    const values = new Array<string>(this.valueCount());
    this.forEachValue(within && this.countCodes(within), undefined, (value, code) => (values[code] = value));
    return values;
  }

  /** The time that each value states, by code. NaN where the build did not determine one. */
  times(): Float64Array {
    const bytes = this.isEmpty() ? undefined : this.#section(COLUMN_SECTION.times);
    return bytes?.length ? decodeNumbers(bytes) : new Float64Array(this.valueCount()).fill(NaN);
  }

  /** For each code, the number of these rows that have it. */
  countCodes(within: RowSet): Uint32Array {
    const counts = new Uint32Array(this.valueCount());
    const entries = this.entries();
    if (entries.isDense) countDenseRows(entries.codes, within.list(), counts);
    else countRows(entries, within, counts);
    return counts;
  }

  rowsWithCode(code: number): RowSet {
    const isAccepted = new Uint8Array(this.valueCount());
    isAccepted[code] = 1;
    return this.rowsWithCodes(isAccepted);
  }

  /** The rows with a code whose entry in `isAccepted` is 1. */
  rowsWithCodes(isAccepted: Uint8Array): RowSet {
    const { rowCount } = this.#group.header;
    const entries = this.entries();
    const { isDense } = entries;
    if (isDense && !isAccepted.includes(0)) return RowSet.range(rowCount, 0, entries.rows.length);
    const found = RowSet.create(rowCount);
    if (isDense) found.addByCode(entries.codes, isAccepted);
    else markRows(entries, isAccepted, found);
    return found;
  }

  /** The rows with an accepted value. It may omit those that are not `within`. */
  findRows(test: ValueTest, within: RowSet): RowSet {
    if (this.isEmpty()) return RowSet.NONE;
    if (test === ANY_VALUE) return this.rowsWithCodes(new Uint8Array(this.valueCount()).fill(1));
    if (test.acceptsTime) {
      const times = this.times();
      if (!times.includes(NaN)) return this.rowsWithCodes(acceptedTimes(times, test.acceptsTime));
    }
    let isAccepted: Uint8Array | undefined;
    // In a large dictionary, it pays to find out first which values the rows have.
    const wanted = this.#pagesWith(test.clues).length > FEW_PAGES ? this.countCodes(within) : undefined;
    this.forEachValue(wanted, test.clues, (value, code) => {
      if (test.accepts(value)) (isAccepted ??= new Uint8Array(this.valueCount()))[code] = 1;
    });
    return isAccepted ? this.rowsWithCodes(isAccepted) : RowSet.NONE;
  }

  /** Skips the codes whose entry in `wanted` is 0, and most values that have none of the clues. */
  forEachValue(
    wanted: Integers | undefined,
    clues: readonly Clue[] | undefined,
    visit: (value: string, code: number) => void,
  ): void {
    const needle = clues && needleOfAny(clues);
    let chars = 0;
    const visitInTime = (value: string, code: number) => {
      visit(value, code);
      chars += value.length;
      if (chars < CHECKPOINT_CHARS) return;
      chars = 0;
      this.#group.checkpoint();
    };
    for (const index of this.#pagesWith(clues)) {
      const firstCode = index === 0 ? 0 : this.#pageEnds()[index - 1]!;
      if (wanted?.subarray(firstCode, this.#pageEnds()[index]).every((count) => count === 0)) continue;
      this.#group.checkpoint();
      const page = this.#pages[index] ?? new Page(this.#section(COLUMN_SECTION.firstPage + index));
      if (this.#pageCount <= FEW_PAGES) this.#pages[index] = page;
      page.forEach(firstCode, wanted, needle, visitInTime);
    }
  }

  #pagesWith(clues: readonly Clue[] | undefined): number[] {
    const pages: number[] = [];
    for (let index = 0; index < this.#pageCount; index++)
      if (this.#group.mayHave(this.#firstSection + COLUMN_SECTION.firstPage + index, clues))
        pages.push(index);
    return pages;
  }

  /** The code after the last one of each page. */
  #pageEnds(): Integers {
    return (this.#ends ??= decodeIntegers(this.#section(COLUMN_SECTION.pageEnds)));
  }

  #readEntries(): Entries {
    const codes = decodeIntegers(this.#section(COLUMN_SECTION.codes));
    const gaps = this.#section(COLUMN_SECTION.rowGaps);
    const isDense = gaps.length === 0;
    return {
      isDense,
      rows: isDense ? EVERY_ROW.subarray(0, codes.length) : rowsOf(decodeIntegers(gaps)),
      codes,
    };
  }

  #section(index: number): Uint8Array {
    return this.#group.section(this.#firstSection + index);
  }
}

// The loops over all entries are small functions, which V8 optimizes during their first call.

function rowsOf(gaps: Integers): Uint16Array {
  const rows = new Uint16Array(gaps.length);
  for (let i = 0, row = -1; i < gaps.length; i++) rows[i] = row += gaps[i]!;
  return rows;
}

function acceptedTimes(times: Float64Array, accepts: (time: number) => boolean): Uint8Array {
  const isAccepted = new Uint8Array(times.length);
  for (let code = 0; code < times.length; code++) if (accepts(times[code]!)) isAccepted[code] = 1;
  return isAccepted;
}

function markRows({ rows, codes }: Entries, isAccepted: Uint8Array, found: RowSet): void {
  for (let i = 0; i < rows.length; i++) if (isAccepted[codes[i]!] === 1) found.add(rows[i]!);
}

function countDenseRows(codes: Integers, rows: Uint16Array, counts: Uint32Array): void {
  for (let i = 0; i < rows.length && rows[i]! < codes.length; i++) counts[codes[rows[i]!]!]!++;
}

function countRows({ rows, codes }: Entries, within: RowSet, counts: Uint32Array): void {
  const lastRows = new Int32Array(counts.length).fill(-1);
  for (let i = 0; i < rows.length; i++) {
    const row = rows[i]!;
    const code = codes[i]!;
    if (!within.has(row) || lastRows[code] === row) continue;
    lastRows[code] = row;
    counts[code]!++;
  }
}
