// Collects the rows of one group in memory, and encodes them. A build and a purge both write
// through it, so everything in a group derives from the rows and values that were added.
import { readingsOf } from '../../../../core/search/pattern.ts';
import { readTimestamp } from '../../../../core/search/timestamp.ts';
import { encodePage, splitIntoPages } from '../dictionary.ts';
import {
  COLUMN_SECTION,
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
import { DistinctValues, type LookupKey } from './distinct-values.ts';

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
  /** The row's event time in the absence of date rules. */
  readonly detectedTime: number;
}

/** An entry is one value in one row. */
class ColumnWriter {
  readonly distinct: DistinctValues;
  readonly codes = new IntegerList();
  /** Each entry's row minus that of the entry before. Undefined while entry n is in row n. */
  rowGaps: IntegerList | undefined;
  #lastRow = -1;

  constructor(lookupKey: LookupKey) {
    this.distinct = new DistinctValues(lookupKey);
  }

  /** Returns the memory that it took. */
  add(row: number, value: string): number {
    const nextCode = this.distinct.size;
    const code = this.distinct.codeOf(value);
    this.codes.push(code);
    if (!this.rowGaps && row !== this.#lastRow + 1) {
      this.rowGaps = new IntegerList();
      for (let earlier = 0; earlier <= this.#lastRow; earlier++) this.rowGaps.push(1);
    }
    this.rowGaps?.push(row - this.#lastRow);
    this.#lastRow = row;
    return ENTRY_BYTES + (code === nextCode ? VALUE_BYTES + CHAR_BYTES * value.length : 0);
  }
}

export class GroupWriter {
  readonly #lookupKey: LookupKey;
  readonly #paths: ColumnPath[] = [];
  readonly #columns: (ColumnWriter | undefined)[] = [];
  readonly #versions: number[] = [];
  readonly #logTimes: number[] = [];
  readonly #detectedTimes: number[] = [];
  #onlyTenant: string | undefined;
  #opaqueShape = -1;
  #memoryBytes = 0;

  constructor(lookupKey: LookupKey) {
    this.#lookupKey = lookupKey;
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
    this.#memoryBytes += (this.#columns[column] ??= new ColumnWriter(this.#lookupKey)).add(row, value);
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
      const firstPage = sections.length + COLUMN_SECTION.firstPage;
      const dictionary = encodeDictionary(column.distinct, pageChars, (page, readings) => {
        checkpoint();
        if (number !== SHAPE) filter.add(firstPage + page, readings);
      });
      const { times } = dictionary;
      if (times && timeColumn < 0 && this.#statesDetectedTimes(column, times)) timeColumn = number;
      sections.push(...columnSections(column, dictionary));
    }
    starts.push(sections.length);
    sections[SECTION.columnStarts] = plainSection(encodeIntegers(starts.items()));
    for (const shard of filter.shards()) sections.push(plainSection(shard));
    return { summary: this.#summary(timeColumn), sections };
  }

  #statesDetectedTimes(column: ColumnWriter, times: readonly number[]): boolean {
    const codes = column.codes.items();
    if (column.rowGaps || codes.length < this.rowCount) return false;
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

interface EncodedDictionary {
  readonly pages: readonly Section[];
  /** For each page, the code after that of its last value. */
  readonly pageEnds: readonly number[];
  /**
   * The time that each value states, if the column starts with a timestamp: any later date rule may
   * point to it. NaN for other values, and for those that take their year from the log time.
   */
  readonly times: readonly number[] | undefined;
}

/** Only one page at a time exists as strings. */
function encodeDictionary(
  distinct: DistinctValues,
  pageChars: number,
  onPage: (page: number, readings: string) => void,
): EncodedDictionary {
  const pages: Section[] = [];
  const pageEnds: number[] = [];
  let times: number[] | undefined;
  for (const values of splitIntoPages(distinct.values(), pageChars)) {
    if (pages.length === 0 && readTimestamp(values[0]!, NaN) !== undefined) times = [];
    if (times) for (const value of values) times.push(readTimestamp(value, NaN) ?? NaN);
    const { bytes, readings } = encodePage(values);
    onPage(pages.length, readings);
    pages.push(deflatedSection(bytes));
    pageEnds.push((pageEnds.at(-1) ?? 0) + values.length);
  }
  return { pages, pageEnds, times };
}

/** In the order of `COLUMN_SECTION`. */
function columnSections(column: ColumnWriter, { pages, pageEnds, times }: EncodedDictionary): Section[] {
  return [
    column.rowGaps ? deflatedSection(encodeIntegers(column.rowGaps.items())) : plainSection(),
    deflatedSection(encodeIntegers(column.codes.items()), CODES_RATIO_MAX),
    plainSection(times && encodeNumbers(times)),
    plainSection(encodeIntegers(Uint32Array.from(pageEnds))),
    ...pages,
  ];
}
