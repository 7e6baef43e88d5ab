// Reads one group of rows, each section on first use. A group lives for one job, so that no thread
// keeps a value after its purge.
import { bisect } from '../../../core/base/bisect.ts';
import { clueOf, Column, type Clue, type ValueTest } from './column.ts';
import { ESCAPE_MARKER } from './dictionary.ts';
import { COLUMN_SECTION, SECTION, type GroupSummary, type StoredGroup } from './format.ts';
import { decodeIntegers, decodeNumbers, type Integers } from './numbers.ts';
import { type Checkpoint } from './question.ts';
import { RowSet } from './row-set.ts';
import { decodeShape, Schema, SHAPE, TEXT } from './schema.ts';
import { WordFilter, wordsOf } from './word-filter.ts';

const ESCAPE_WORDS = wordsOf([ESCAPE_MARKER]);
/** Reading so many columns costs about as much as finding out from the shapes which are needed. */
const FEW_COLUMNS = 8;

export class Group {
  readonly header: GroupSummary;
  readonly checkpoint: Checkpoint;
  readonly all: RowSet;
  readonly none: RowSet = RowSet.NONE;
  readonly #stored: StoredGroup;
  readonly #columns = new Map<number, Column>();
  readonly #numbers = new Map<number, Float64Array>();
  #schema: Schema | undefined;
  #filter: WordFilter | undefined;
  #starts: Integers | undefined;
  #opaque: RowSet | undefined;
  #scope: RowSet | undefined;
  #columnsOfScope: ReadonlySet<number> | undefined;

  constructor(stored: StoredGroup, checkpoint: Checkpoint = () => undefined) {
    const { rowCount } = stored.header;
    this.#stored = stored;
    this.header = stored.header;
    this.checkpoint = checkpoint;
    this.all = RowSet.range(rowCount, 0, rowCount);
  }

  section(index: number): Uint8Array {
    this.checkpoint();
    return this.#stored.section(index);
  }

  schema(): Schema {
    return (this.#schema ??= new Schema(this.section(SECTION.schemaLinks), this.section(SECTION.schemaKeys)));
  }

  /** By row. */
  times(kind: 'logTimes' | 'detectedTimes'): Float64Array {
    return this.#numbersOf(SECTION[kind]);
  }

  versionOf(row: number): number {
    const { first, end, rowCount } = this.header;
    // The section has each version minus its row, which changes only at a gap.
    return row + (end - first === rowCount ? first : this.#numbersOf(SECTION.versions)[row]!);
  }

  /** The rows with versions from `first` up to, but excluding, `end`. */
  rowsBetween(first: number, end: number): RowSet {
    return RowSet.range(this.header.rowCount, this.#rowFrom(first), this.#rowFrom(end));
  }

  rowsOfVersions(versions: Iterable<number>): RowSet {
    const rows = RowSet.create(this.header.rowCount);
    for (const version of versions) {
      const row = this.#rowFrom(version);
      if (row < this.header.rowCount && this.versionOf(row) === version) rows.add(row);
    }
    return rows;
  }

  /** The rows that are in no column but those of tenants and shapes. */
  opaqueRows(): RowSet {
    if (this.header.opaqueShape < 0) return this.none;
    return (this.#opaque ??= this.column(SHAPE).rowsWithCode(this.header.opaqueShape));
  }

  /** The rows of `within` that have an accepted value in any of the columns. */
  rowsWhere(columns: readonly number[], test: ValueTest, within: RowSet): RowSet {
    if (columns.length === 0 || within.isEmpty()) return this.none;
    let found = this.none;
    for (const column of columns) found = found.or(this.column(column).findRows(test, within));
    return found.and(within);
  }

  rowsWithLabel(label: string, within: RowSet): RowSet {
    const columns = this.schema().ofLabel(label);
    if (columns.length === 0) return this.none;
    return this.rowsWhere(columns, { accepts: (one) => one === label, clues: [clueOf([label])] }, within);
  }

  column(number: number): Column {
    let column = this.#columns.get(number);
    if (!column) {
      const starts = this.#columnStarts();
      column = new Column(this, starts[number]!, starts[number + 1]!);
      this.#columns.set(number, column);
    }
    return column;
  }

  /** Declares that no other rows matter from now on. Call it at most once. */
  narrowTo(scope: RowSet): void {
    if (scope.count() < this.header.rowCount) this.#scope = scope;
  }

  /** Keeps the columns in which a row of the scope occurs. A short list is returned unfiltered. */
  inScope(columns: readonly number[]): readonly number[] {
    if (!this.#scope || columns.length <= FEW_COLUMNS) return columns;
    const used = (this.#columnsOfScope ??= this.#columnsOf(this.#scope));
    return columns.filter((column) => used.has(column));
  }

  /** The columns of payloads and labels that the word filter does not rule out. */
  columnsWith(clues: readonly Clue[] | undefined): number[] {
    const starts = this.#columnStarts();
    const columns: number[] = [];
    for (let column = TEXT; column < starts.length - 1; column++) {
      let page = starts[column]! + COLUMN_SECTION.firstPage;
      while (page < starts[column + 1]! && !this.mayHave(page, clues)) page++;
      if (page < starts[column + 1]!) columns.push(column);
    }
    return columns;
  }

  /** False if this section, a page or the keys of the schema, lacks a word of each clue. */
  mayHave(section: number, clues: readonly Clue[] | undefined): boolean {
    if (!clues) return true;
    this.#filter ??= this.#openFilter();
    for (let i = 0; i < clues.length; i++) {
      const { words, isEmbedded } = clues[i]!;
      if (this.#filter.mayHave(section, words)) return true;
      if (isEmbedded && this.#filter.mayHave(section, ESCAPE_WORDS)) return true;
    }
    return false;
  }

  #columnsOf(rows: RowSet): Set<number> {
    const columns = new Set<number>();
    const shapes = this.column(SHAPE);
    shapes.forEachValue(shapes.countCodes(rows), undefined, (shape) => {
      for (const column of decodeShape(shape).columns) columns.add(column);
    });
    return columns;
  }

  #openFilter(): WordFilter {
    const firstShard = this.#columnStarts().at(-1)!;
    const shardCount = this.#stored.header.sectionCount - firstShard;
    return new WordFilter(shardCount, (shard) => this.section(firstShard + shard));
  }

  /** The first section of each column, and then that of the word filter. */
  #columnStarts(): Integers {
    return (this.#starts ??= decodeIntegers(this.section(SECTION.columnStarts)));
  }

  /** The first row with this version or a later one. */
  #rowFrom(version: number): number {
    const { first, end, rowCount } = this.header;
    if (version <= first) return 0;
    return version >= end ? rowCount : bisect(0, rowCount, (row) => this.versionOf(row) >= version);
  }

  #numbersOf(section: number): Float64Array {
    if (!this.#numbers.has(section)) this.#numbers.set(section, decodeNumbers(this.section(section)));
    return this.#numbers.get(section)!;
  }
}
