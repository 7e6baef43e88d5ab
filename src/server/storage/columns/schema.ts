// Which column holds what. The columns of a group form a tree: below `PAYLOAD`, it has every path
// of the group's JSON payloads, with all the elements of an array at one path.
import {
  selectPointer,
  valuesAtPath,
  type JsonDocument,
  type JsonNode,
} from '../../../core/search/document.ts';
import { bytesOf, decodeIntegers, encodeIntegers } from './numbers.ts';

/** The tenant id of each row, in hex. */
export const TENANT = 0;
/** The encoded `Shape` of each row. */
export const SHAPE = 1;
/** The payloads that are text, or a single JSON scalar. */
export const TEXT = 2;
/**
 * The parent columns of labels. Their children hold whole labels, and have `labelName` as their
 * key.
 */
export const GIVEN_LABELS = 3;
export const DERIVED_LABELS = 4;
/**
 * The parent column of line values. Its children repeat the values inside lines, under the keys of
 * `indexLine`.
 */
export const LINE_VALUES = 5;
/** Has an empty value for each row whose lines are not all in `LINE_VALUES`. */
export const UNINDEXED_LINES = 6;
export const PAYLOAD = 7;
/** Every group starts with those columns. */
export const BUILT_IN_COLUMNS = 8;

/** The key of every array element. */
export const ELEMENT = 0;
export type Key = string | typeof ELEMENT;

export interface ColumnPath {
  /** An earlier column. A built-in column is its own parent. */
  readonly parent: number;
  readonly key: Key;
  /** True for a path to scalars. Objects, arrays and null at that path have another column. */
  readonly hasValues: boolean;
}

/** The structure of an event. Events share few shapes, so questions about names are cheap. */
export interface Shape {
  /** The columns in which it occurs. */
  readonly columns: readonly number[];
  /** The names of the fields inside its lines, as they are written. */
  readonly lineFields: readonly string[];
}

/** The shape of a row that is in no column, and that only its payload can decide. */
export const OPAQUE = '';
/** Follows the columns of a shape. As a column it would be `TENANT`, which no shape lists. */
const SEPARATOR = '\0';

/**
 * Encodes a shape with one character for each column. The limits of a build keep the characters
 * below the surrogates.
 */
export function encodeShape({ columns, lineFields }: Shape): string {
  const text = String.fromCharCode(...columns);
  return lineFields.length === 0 ? text : text + SEPARATOR + JSON.stringify(lineFields);
}

export function decodeShape(text: string): Shape {
  const columns: number[] = [];
  for (let at = 0; at < text.length && text[at] !== SEPARATOR; at++) columns.push(text.charCodeAt(at));
  const rest = text.slice(columns.length + 1);
  return { columns, lineFields: rest === '' ? [] : (JSON.parse(rest) as string[]) };
}

/** What precedes the first colon. Empty if there is none. */
export function labelName(label: string): string {
  return label.slice(0, Math.max(0, label.indexOf(':')));
}

export function encodeSchema(paths: readonly ColumnPath[]): { links: Uint8Array; keys: Uint8Array } {
  return {
    links: encodeIntegers(Uint16Array.from(paths, ({ parent, hasValues }) => 2 * parent + Number(hasValues))),
    keys: Buffer.from(JSON.stringify(paths.map(({ key }) => key))),
  };
}

export class Schema {
  /** By column. */
  readonly paths: readonly ColumnPath[];
  #document: JsonDocument | undefined;

  constructor(encodedLinks: Uint8Array, encodedKeys: Uint8Array) {
    const links = decodeIntegers(encodedLinks);
    const keys = JSON.parse(bytesOf(encodedKeys).toString()) as Key[];
    this.paths = keys.map((key, i) => ({ parent: links[i]! >> 1, key, hasValues: links[i]! % 2 === 1 }));
  }

  /**
   * The paths as one document, in which each scalar is the number of its column. The evaluator's
   * own functions then find the columns of a field as they would find its values in an event.
   */
  document(): JsonDocument {
    return (this.#document ??= documentOf(this.paths));
  }

  atPath(path: string): number[] {
    return valuesAtPath(this.document(), path).map(Number);
  }

  /** Undefined if columns cannot tell: the pointer selects by array index, or the whole payload. */
  atPointer(tokens: readonly string[]): number[] | undefined {
    if (tokens.length === 0 || tokens.some((token) => /^\d+$/.test(token))) return undefined;
    const nodes = this.document();
    return selectPointer(nodes, tokens).map((position) => Number(nodes[position]!.text));
  }

  /** The columns that can hold this label. */
  ofLabel(label: string): number[] {
    const name = labelName(label);
    return this.where((column) => this.isLabel(column) && this.paths[column]!.key === name);
  }

  /** True if the column's key is the name of a member, or `ELEMENT`. */
  isPath(column: number): boolean {
    return this.paths[column]!.parent >= PAYLOAD;
  }

  isLabel(column: number): boolean {
    const { parent } = this.paths[column]!;
    return parent === GIVEN_LABELS || parent === DERIVED_LABELS;
  }

  /** Leaves out the built-in columns. */
  where(test: (column: number) => boolean): number[] {
    const columns: number[] = [];
    for (let column = BUILT_IN_COLUMNS; column < this.paths.length; column++)
      if (test(column)) columns.push(column);
    return columns;
  }
}

/** Puts the tree below `PAYLOAD` in document order, without recursion. */
function documentOf(paths: readonly ColumnPath[]): JsonDocument {
  const sizes = new Int32Array(paths.length).fill(1);
  for (let column = paths.length - 1; column > PAYLOAD; column--)
    sizes[paths[column]!.parent]! += sizes[column]!;
  const nodes = new Array<JsonNode>(sizes[PAYLOAD]!);
  const nextChildAt = new Int32Array(paths.length);
  for (let column = PAYLOAD; column < paths.length; column++) {
    const { parent, key, hasValues } = paths[column]!;
    if (parent < PAYLOAD) continue;
    const position = nextChildAt[parent]!;
    const end = position + sizes[column]!;
    nodes[position] = { key, text: hasValues ? String(column) : undefined, end };
    nextChildAt[parent] = end;
    nextChildAt[column] = position + 1;
  }
  return nodes;
}
