// Reads `metadata.changes`, which by convention is `{ field: { from, to } }`.
import { type Field } from '../../../client/display/message.ts';
import { parseDocument, type JsonDocument } from '../../../core/search/document.ts';

export interface Change {
  readonly field: string;
  /** The logged text, so that no number is rounded. Empty for null, and several for a list. */
  readonly from: readonly string[];
  readonly to: readonly string[];
}

export const CHANGES_FIELD = 'metadata.changes';

export const pathOf = ({ field }: Change, side: 'from' | 'to'): string => `${CHANGES_FIELD}.${field}.${side}`;

/**
 * Reads an event's changes. A member of another shape, such as an object for a value, stays an
 * ordinary detail.
 */
export function changesOf(text = ''): readonly Change[] {
  if (!text.includes('"changes"')) return [];
  const nodes = parseDocument(text);
  if (nodes.length === 0) return [];
  const members = (parent: number, name: string) =>
    childrenOf(nodes, parent).filter((i) => nodes[i]!.key === name);
  const entries = members(0, 'metadata')
    .flatMap((metadata) => members(metadata, 'changes'))
    .flatMap((changes) => childrenOf(nodes, changes));
  return entries.flatMap((entry) => {
    const field = nodes[entry]!.key;
    const from = members(entry, 'from');
    const to = members(entry, 'to');
    const sides = [...from, ...to];
    if (typeof field !== 'string' || sides.length === 0 || sides.some((i) => hasMembers(nodes, i))) return [];
    const textsAt = (i: number) => nodes.slice(i, nodes[i]!.end).flatMap((node) => node.text ?? []);
    return { field, from: from.flatMap(textsAt), to: to.flatMap(textsAt) };
  });
}

/** The fields that the changes do not show. Dots in names can give two values the same path. */
export function withoutChanges(fields: readonly Field[], changes: readonly Change[]): readonly Field[] {
  const shown = new Map<string, ReadonlySet<string>>();
  for (const change of changes)
    for (const side of ['from', 'to'] as const) shown.set(pathOf(change, side), new Set(change[side]));
  return fields.filter(({ name, value }) => !shown.get(name)?.has(value));
}

export const formatSide = (values: readonly string[]): string =>
  values.length === 0 ? '(none)' : values.map((value) => value || '""').join(', ');

export interface ListEdit {
  /** The positions in `to` of the new items. */
  readonly added: readonly number[];
  /** The positions in `from` of the items that are gone. */
  readonly removed: readonly number[];
}

/**
 * What happened to a list. If nothing was added or removed, it was reordered. Undefined if both
 * sides say it best: for single values, an empty side, or equal lists.
 */
export function listEditOf({ from, to }: Change): ListEdit | undefined {
  if (from.length === 0 || to.length === 0 || from.length + to.length === 2) return undefined;
  if (from.length === to.length && from.every((value, i) => value === to[i])) return undefined;
  return { added: positionsOnlyIn(to, from), removed: positionsOnlyIn(from, to) };
}

export const isReordered = ({ added, removed }: ListEdit): boolean => added.length + removed.length === 0;

/** A repeated item counts each time. */
function positionsOnlyIn(list: readonly string[], other: readonly string[]): readonly number[] {
  const unmatched = new Map<string, number>();
  for (const value of other) unmatched.set(value, (unmatched.get(value) ?? 0) + 1);
  return list.flatMap((value, i) => {
    const count = unmatched.get(value) ?? 0;
    unmatched.set(value, count - 1);
    return count > 0 ? [] : i;
  });
}

/** A change with both sides in full, for files. */
export const formatChange = ({ field, from, to }: Change): string =>
  `${field}: ${formatSide(from)} → ${formatSide(to)}`;

function childrenOf(nodes: JsonDocument, parent: number): readonly number[] {
  const children: number[] = [];
  for (let i = parent + 1; i < nodes[parent]!.end; i = nodes[i]!.end) children.push(i);
  return children;
}

function hasMembers(nodes: JsonDocument, parent: number): boolean {
  return nodes.slice(parent + 1, nodes[parent]!.end).some(({ key }) => typeof key === 'string');
}
