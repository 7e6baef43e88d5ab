// Collects the rows of one group in memory, and encodes them. A build and a purge both write
// through it, so everything in a group derives from the rows and values that were added.
import { readingsOf } from '../../../search/pattern.ts';
import { readTimestamp } from '../../../search/timestamp.ts';
import { detach } from '../counts.ts';
import { encodePage, splitIntoPages } from '../dictionary.ts';
import {
  deflatedSection,
  plainSection,
  SECTION,
  SEVERAL_TENANTS,
  tenantTagOf,
  type EncodedGroup,
  type GroupSummary,
  type Section,
} from '../format.ts';
import { boundsOf, encodeIntegers, encodeNumbers, IntegerList } from '../numbers.ts';
import { type Checkpoint } from '../question.ts';
import {
  BUILT_IN_COLUMNS,
  ELEMENT,
  encodeSchema,
  OPAQUE,
  SHAPE,
  TENANT,
  type ColumnPath,
} from '../schema.ts';
import { WordFilterBuilder } from '../word-filter.ts';

/** Estimates of memory. A character counts twice, for the text and for the words in it. */
const COLUMN_BYTES = 1_024;
const VALUE_BYTES = 56;
const CHAR_BYTES = 2;
const ENTRY_BYTES = 3;
/** Codes that compress worse stay plain, because inflating them would dominate a query. */
const CODES_RATIO_MAX = 0.4;

/** An estimate for so many new columns with one value each, and so many characters in all. */
export function memoryOf({ columns, chars }: { columns: number; chars: number }): number {
  return (COLUMN_BYTES + VALUE_BYTES + ENTRY_BYTES) * columns + CHAR_BYTES * chars;
}

/** What every row has, even an opaque one. */
export interface RowFacts {
  readonly version: number;
  readonly tenantId: string;
  readonly shape: string;
  readonly logTime: number;
  /** Its event time in the absence of date rules. */
  readonly detectedTime: number;
}

/** An entry is one value in one row. */
class ColumnWriter {
  /** The distinct values. The code of a value is its index. */
  readonly values: string[] = [];
  readonly codes = new IntegerList();
  /** For each entry, its row minus that of the entry before. */
  readonly rowGaps = new IntegerList();
  /** True while entry n belongs to row n. */
  isDense = true;
  readonly #codeOf = new Map<string, number>();
  #lastRow = -1;
  /** Values often repeat, and comparing is cheaper than hashing. */
  #lastValue: string | undefined;
  #lastCode = 0;

  /** Returns the memory that it took. */
  add(row: number, value: string): number {
    let bytes = ENTRY_BYTES;
    if (value !== this.#lastValue) {
      let code = this.#codeOf.get(value);
      if (code === undefined) {
        code = this.values.push(detach(value)) - 1;
        this.#codeOf.set(this.values[code]!, code);
        bytes += VALUE_BYTES + CHAR_BYTES * value.length;
      }
      this.#lastValue = this.values[code];
      this.#lastCode = code;
    }
    this.codes.push(this.#lastCode);
    this.rowGaps.push(row - this.#lastRow);
    if (row !== this.#lastRow + 1) this.isDense = false;
    this.#lastRow = row;
    return bytes;
  }
}

export class GroupWriter {
  readonly #paths: ColumnPath[] = [];
  readonly #columns: (ColumnWriter | undefined)[] = [];
  readonly #versions: number[] = [];
  readonly #logTimes: number[] = [];
  readonly #detectedTimes: number[] = [];
  #onlyTenant: string | undefined;
  #opaqueShape = -1;
  #memoryBytes = 0;

  constructor() {
    for (let column = 0; column < BUILT_IN_COLUMNS; column++)
      this.addColumn({ parent: column, key: ELEMENT, hasValues: false });
  }

  get rowCount(): number {
    return this.#versions.length;
  }

  get columnCount(): number {
    return this.#paths.length;
  }

  /** The tenant of all rows. Undefined if there are several. */
  get onlyTenant(): string | undefined {
    return this.#onlyTenant;
  }

  /** An estimate. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Returns its number. */
  addColumn(path: ColumnPath): number {
    this.#memoryBytes += COLUMN_BYTES + CHAR_BYTES * String(path.key).length;
    this.#columns.push(undefined);
    return this.#paths.push(path) - 1;
  }

  /** Returns its number. Versions must ascend. */
  addRow({ version, tenantId, shape, logTime, detectedTime }: RowFacts): number {
    const row = this.#versions.push(version) - 1;
    this.#logTimes.push(logTime);
    this.#detectedTimes.push(detectedTime);
    this.addValue(TENANT, row, tenantId);
    this.addValue(SHAPE, row, shape);
    if (shape === OPAQUE) this.#opaqueShape = this.#columns[SHAPE]!.codes.items()[row]!;
    if (row === 0) this.#onlyTenant = tenantId;
    else if (tenantId !== this.#onlyTenant) this.#onlyTenant = undefined;
    return row;
  }

  /** Within a column, rows must not descend. */
  addValue(column: number, row: number, value: string): void {
    this.#memoryBytes += (this.#columns[column] ??= new ColumnWriter()).add(row, value);
  }

  /** There must be at least one row. */
  encode(pageChars: number, checkpoint: Checkpoint): EncodedGroup {
    const { links, keys } = encodeSchema(this.#paths);
    const sections: Section[] = [];
    sections[SECTION.versions] = deflatedSection(encodeNumbers(this.#versions.map((one, row) => one - row)));
    sections[SECTION.logTimes] = deflatedSection(encodeNumbers(this.#logTimes));
    sections[SECTION.detectedTimes] = plainSection(encodeNumbers(this.#detectedTimes));
    sections[SECTION.schemaLinks] = plainSection(links);
    sections[SECTION.schemaKeys] = plainSection(keys);
    sections[SECTION.columnStarts] = plainSection();

    const filter = new WordFilterBuilder();
    const names = this.#paths.flatMap(({ key }) => (key === ELEMENT ? [] : readingsOf(key)));
    filter.add(SECTION.schemaKeys, names.join('\n'));
    const starts = new IntegerList();
    let timeColumn = -1;
    for (const [number, column] of this.#columns.entries()) {
      starts.push(sections.length);
      if (!column) continue;
      const pages = [...splitIntoPages(column.values, pageChars)];
      const times = timesOf(pages, checkpoint);
      if (times && timeColumn < 0 && this.#statesDetectedTimes(column, times)) timeColumn = number;
      sections.push(...columnSections(column, times, pages));
      for (const page of pages) {
        checkpoint();
        const { bytes, readings } = encodePage(page);
        if (number !== SHAPE) filter.add(sections.length, readings);
        sections.push(deflatedSection(bytes));
      }
    }
    starts.push(sections.length);
    sections[SECTION.columnStarts] = plainSection(encodeIntegers(starts.items()));
    for (const shard of filter.shards()) sections.push(plainSection(shard));
    return { summary: this.#summary(timeColumn), sections };
  }

  #statesDetectedTimes(column: ColumnWriter, times: readonly number[]): boolean {
    const codes = column.codes.items();
    if (!column.isDense || codes.length < this.rowCount) return false;
    return this.#detectedTimes.every(
      (time, row) => time === Math.min(times[codes[row]!]!, this.#logTimes[row]!),
    );
  }

  #summary(timeColumn: number): GroupSummary {
    const [earliestLogTime, latestLogTime] = boundsOf(this.#logTimes);
    const [earliestDetectedTime, latestDetectedTime] = boundsOf(this.#detectedTimes);
    return {
      rowCount: this.rowCount,
      first: this.#versions[0]!,
      end: this.#versions.at(-1)! + 1,
      earliestLogTime,
      latestLogTime,
      earliestDetectedTime,
      latestDetectedTime,
      timeColumn,
      opaqueShape: this.#opaqueShape,
      tenantTag: this.#onlyTenant === undefined ? SEVERAL_TENANTS : tenantTagOf(this.#onlyTenant),
    };
  }
}

/** The sections before the pages, in the order of `COLUMN_SECTION`. */
function columnSections(
  column: ColumnWriter,
  times: number[] | undefined,
  pages: readonly string[][],
): Section[] {
  let valueCount = 0;
  return [
    column.isDense ? plainSection() : deflatedSection(encodeIntegers(column.rowGaps.items())),
    deflatedSection(encodeIntegers(column.codes.items()), CODES_RATIO_MAX),
    plainSection(times && encodeNumbers(times)),
    plainSection(encodeIntegers(Uint32Array.from(pages, ({ length }) => (valueCount += length)))),
  ];
}

/**
 * The time that each value states, if the column starts with a timestamp: any later date rule may
 * point to it. NaN for other values, and for those that take their year from the log time.
 */
function timesOf(pages: readonly string[][], checkpoint: Checkpoint): number[] | undefined {
  if (readTimestamp(pages[0]![0]!, NaN) === undefined) return undefined;
  const times: number[] = [];
  for (const page of pages) {
    checkpoint();
    for (const value of page) times.push(readTimestamp(value, NaN) ?? NaN);
  }
  return times;
}
