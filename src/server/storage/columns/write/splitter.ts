// Splits events into the columns of one group.
import { detach } from '../counts.ts';
import { type GroupWriter } from './group-writer.ts';
import { type LineIndex, type ParsedRow, type RowContent } from './parse-row.ts';
import {
  DERIVED_LABELS,
  ELEMENT,
  encodeShape,
  GIVEN_LABELS,
  labelName,
  LINE_VALUES,
  OPAQUE,
  PAYLOAD,
  TEXT,
  UNINDEXED_LINES,
  type Key,
} from '../schema.ts';

/** A column in the tree of paths. */
class PathNode {
  readonly column: number;
  readonly parent: PathNode | undefined;
  readonly key: Key;
  readonly hasValues: boolean;
  /** The node's children with and without values. */
  scalars: Map<Key, PathNode> | undefined;
  containers: Map<Key, PathNode> | undefined;
  /** The node that last followed it. Events repeat their order, so this saves most lookups. */
  successor: PathNode | undefined;
  lastRow = -1;

  constructor(column: number, parent?: PathNode, key: Key = ELEMENT, hasValues = false) {
    this.column = column;
    this.parent = parent;
    this.key = key;
    this.hasValues = hasValues;
  }
}

/** One event, split but not yet written: it may still turn out to need too many columns. */
interface SplitEvent {
  readonly tenantId: string;
  /** Distinct, for its shape. */
  readonly columns: number[];
  /** Each value with its column. */
  readonly values: string[];
  readonly valueColumns: number[];
  previous: PathNode;
}

/** Finds or creates the column for each part of an event. */
export class Splitter {
  readonly writer: GroupWriter;
  readonly #tenantColumnsMax: number;
  readonly #columnsByTenant = new Map<string, number>();
  readonly #lineValues = new PathNode(LINE_VALUES);
  readonly #payload = new PathNode(PAYLOAD);
  readonly #givenLabels = new PathNode(GIVEN_LABELS);
  readonly #derivedLabels = new PathNode(DERIVED_LABELS);

  constructor(writer: GroupWriter, tenantColumnsMax: number) {
    this.writer = writer;
    this.#tenantColumnsMax = tenantColumnsMax;
  }

  add({ row, tenantId, detectedTime, content }: ParsedRow): void {
    const split: SplitEvent = {
      tenantId,
      columns: [],
      values: [],
      valueColumns: [],
      previous: this.#payload,
    };
    const isSplit = content && this.#splitPayload(split, content) && this.#splitLabels(split, content);
    if (isSplit) this.#splitLines(split, content.lineIndex);
    const number = this.writer.addRow({
      version: row.version,
      tenantId,
      shape: isSplit ? encodeShape({ columns: split.columns, lineFields: content.lineFields }) : OPAQUE,
      logTime: row.time,
      detectedTime,
    });
    if (!isSplit) return;
    for (let i = 0; i < split.values.length; i++)
      this.writer.addValue(split.valueColumns[i]!, number, split.values[i]!);
  }

  /** False if the tenant has used up its columns. */
  #splitPayload(split: SplitEvent, { source, nodes }: RowContent): boolean {
    const text = nodes.length === 0 ? source : nodes[0]!.text;
    split.columns.push(text === undefined ? PAYLOAD : TEXT);
    if (text !== undefined) {
      split.values.push(text);
      split.valueColumns.push(TEXT);
    }
    let parent = this.#payload;
    const parentEnds = [nodes.length];
    for (let i = 1; i < nodes.length; i++) {
      for (; parentEnds[parentEnds.length - 1]! <= i; parentEnds.pop()) parent = parent.parent!;
      const { key, text: value, end } = nodes[i]!;
      const node = this.#place(split, parent, typeof key === 'string' ? key : ELEMENT, value);
      if (!node) return false;
      if (end > i + 1) {
        parent = node;
        parentEnds.push(end);
      }
    }
    return true;
  }

  #splitLines(split: SplitEvent, index: LineIndex | undefined): void {
    if (index?.keys.every((key, i) => this.#place(split, this.#lineValues, key, index.values[i]))) return;
    split.values.push('');
    split.valueColumns.push(UNINDEXED_LINES);
  }

  #splitLabels(split: SplitEvent, { labels, givenCount }: RowContent): boolean {
    return labels.every((label, i) =>
      this.#place(split, i < givenCount ? this.#givenLabels : this.#derivedLabels, labelName(label), label),
    );
  }

  #place(split: SplitEvent, parent: PathNode, key: Key, value: string | undefined): PathNode | undefined {
    const hasValues = value !== undefined;
    let node = split.previous.successor;
    if (node?.parent !== parent || node.hasValues !== hasValues || node.key !== key)
      node = split.previous.successor = this.#child(split.tenantId, parent, key, hasValues);
    if (!node) return undefined;
    split.previous = node;
    const row = this.writer.rowCount;
    if (node.lastRow !== row) split.columns.push(node.column);
    node.lastRow = row;
    if (hasValues) {
      split.values.push(value);
      split.valueColumns.push(node.column);
    }
    return node;
  }

  #child(tenantId: string, parent: PathNode, key: Key, hasValues: boolean): PathNode | undefined {
    const children = (parent[hasValues ? 'scalars' : 'containers'] ??= new Map<Key, PathNode>());
    const known = children.get(key);
    if (known) return known;
    const used = this.#columnsByTenant.get(tenantId) ?? 0;
    // Free text can have any number of names, and must leave room for paths.
    if (used >= this.#tenantColumnsMax / (parent === this.#lineValues ? 2 : 1)) return undefined;
    this.#columnsByTenant.set(tenantId, used + 1);
    const ownKey = key === ELEMENT ? key : detach(key);
    const column = this.writer.addColumn({ parent: parent.column, key: ownKey, hasValues });
    const child = new PathNode(column, parent, ownKey, hasValues);
    children.set(ownKey, child);
    return child;
  }
}
