// Decides what the columns take from an event. That depends on the event alone, and is at most a
// small multiple of its size.
import { type JsonDocument } from '../../../../core/search/document.ts';
import { indexLine } from '../../../../core/search/line/index-keys.ts';
import { linesOf, type Line } from '../../../../core/search/line/line.ts';
import { lineFieldsOf } from '../field-names.ts';
import { type Row } from '../question.ts';
import { eventOfRow, tenantOfRow } from '../row.ts';
import { NO_RULES } from '../rules.ts';

/**
 * A path or value of a payload is stored once. But a name in a line repeats those of its parents,
 * and values in a line can overlap. So its names, and its index, may each take only this multiple
 * of the payload's size.
 */
const LINE_GROWTH_MAX = 6;
/** The size of an escape in JSON. */
const CHAR_BYTES_MAX = 6;

export interface ParsedRow {
  readonly row: Row;
  readonly tenantId: string;
  readonly detectedTime: number;
  /** Undefined if the row is opaque. */
  readonly content: RowContent | undefined;
}

export interface RowContent {
  readonly source: string;
  readonly nodes: JsonDocument;
  readonly labels: readonly string[];
  /** The number of leading labels that are given. The others are derived. */
  readonly givenCount: number;
  readonly lineFields: readonly string[];
  /** Undefined if a query has to parse the lines. */
  readonly lineIndex: LineIndex | undefined;
}

/** Parallel lists. */
export interface LineIndex {
  readonly keys: readonly string[];
  readonly values: readonly string[];
}

export function parseRow(row: Row, payloadBytesMax: number): ParsedRow {
  const event = eventOfRow(row, NO_RULES);
  const { source, nodes } = event.contents();

  function contentOf({ payload, labels }: Row): RowContent | undefined {
    if (payload.length > payloadBytesMax || !event.isWhole()) return undefined;
    const lineBytesMax = LINE_GROWTH_MAX * payload.length;
    const lines = linesOf(source, nodes);
    const lineFields = lineFieldsOf(lines);
    if (!fitsIn(lineFields, lineBytesMax)) return undefined;
    const lineIndex = indexLines(lines, lineBytesMax);
    return { source, nodes, labels, givenCount: event.givenLabels()!.length, lineFields, lineIndex };
  }
  return { row, tenantId: tenantOfRow(row), detectedTime: event.time(), content: contentOf(row) };
}

/** The most columns and characters that it can add to a group. */
export function extentOf({ content }: ParsedRow): { columns: number; chars: number } {
  if (!content) return { columns: 0, chars: 0 };
  const { source, nodes, labels, lineFields, lineIndex } = content;
  const { keys = [], values = [] } = lineIndex ?? {};
  return {
    columns: nodes.length + labels.length + keys.length,
    // A label also names its column.
    chars: source.length + 2 * charsOf(labels) + charsOf(lineFields) + charsOf(keys) + charsOf(values),
  };
}

function indexLines(lines: readonly Line[], bytesMax: number): LineIndex | undefined {
  const keys: string[] = [];
  const values: string[] = [];
  for (const line of lines) {
    const entries = indexLine(line);
    if (!entries) return undefined;
    for (const [key, value] of entries) {
      keys.push(key);
      values.push(value);
    }
  }
  return fitsIn(keys.concat(values), bytesMax) ? { keys, values } : undefined;
}

/** Measures the texts as JSON, their largest stored form, unless their length decides. */
function fitsIn(texts: readonly string[], bytesMax: number): boolean {
  const chars = charsOf(texts);
  if (CHAR_BYTES_MAX * chars <= bytesMax) return true;
  return chars <= bytesMax && Buffer.byteLength(JSON.stringify(texts.join(''))) <= bytesMax;
}

function charsOf(texts: readonly string[]): number {
  return texts.reduce((sum, { length }) => sum + length, 0);
}
