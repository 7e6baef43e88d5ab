// The names that an event offers as fields: those of its labels, its paths, and those in its lines.
import { reservedPrefix } from '../../../core/protocol/labels.ts';
import { scalarsOf } from '../../../core/search/document.ts';
import { type SearchedEvent } from '../../../core/search/event.ts';
import { linesOf, type Line } from '../../../core/search/line/line.ts';
import { fieldsOfLine } from '../../../core/search/line/lookup.ts';
import { FIELD_CHARS_MAX } from '../../../core/search/parse.ts';
import { type Counter } from './counts.ts';
import { type Group } from './group.ts';
import { type RowSet } from './row-set.ts';
import { decodeShape, labelName, SHAPE, type Schema } from './schema.ts';

function isLabelField(name: string): boolean {
  return name !== '' && name.length <= FIELD_CHARS_MAX && reservedPrefix(`${name}:`) === undefined;
}

/** Distinct. */
export function lineFieldsOf(lines: readonly Line[]): string[] {
  if (lines.length === 0) return [];
  const names = new Set<string>();
  for (const line of lines)
    for (const [name] of fieldsOfLine(line)) if (name.length <= FIELD_CHARS_MAX) names.add(name);
  return [...names];
}

export function fieldNamesOf(event: SearchedEvent): ReadonlySet<string> {
  const { source, nodes } = event.contents();
  const names = new Set(event.data.labels?.map(labelName).filter(isLabelField));
  for (const [name] of scalarsOf(nodes)) names.add(name);
  for (const name of lineFieldsOf(linesOf(source, nodes))) names.add(name);
  return names;
}

/** Counts the same names for these rows, from their shapes. */
export function countFieldNames(group: Group, within: RowSet, counter: Counter): void {
  const nameOf = namesByColumn(group.schema());
  const shapes = group.column(SHAPE);
  const counts = shapes.countCodes(within);
  shapes.forEachValue(counts, undefined, (shape, code) => {
    const { columns, lineFields } = decodeShape(shape);
    const names = new Set<string | undefined>(lineFields);
    for (const column of columns) names.add(nameOf[column]);
    for (const name of names) if (name !== undefined) counter.add(name, counts[code]);
  });
}

function namesByColumn(schema: Schema): (string | undefined)[] {
  const names = schema.paths.map(({ key }, column) =>
    typeof key === 'string' && schema.isLabel(column) && isLabelField(key) ? key : undefined,
  );
  for (const [name, column] of scalarsOf(schema.document())) names[Number(column)] = name;
  return names;
}
