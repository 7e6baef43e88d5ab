// Counts the values of a field. An event counts once for each distinct value that it has.
import { type Counter } from './counts.ts';
import { namesOf, type Fields, type ValueSource } from './fields.ts';
import { type Group } from './group.ts';
import { RowSet } from './row-set.ts';

/** Takes the steps of `SearchedEvent.values`. Returns the rows that have no value. */
export function countValues(
  group: Group,
  fields: Fields,
  field: string,
  within: RowSet,
  counter: Counter,
): RowSet {
  let missing = within;
  for (const name of namesOf(field)) {
    const { own, lineValues, lines } = fields.sources(name);
    for (const sources of [own, lineValues, lines])
      missing = missing.without(countSources(group, sources, missing, counter));
  }
  return missing;
}

/** Returns the rows that have a value. */
function countSources(
  group: Group,
  sources: readonly ValueSource[],
  within: RowSet,
  counter: Counter,
): RowSet {
  if (sources.length === 0 || within.isEmpty()) return group.none;
  const repeating = repeatingRows(group, sources, within);
  const others = within.without(repeating);
  let found = repeating.isEmpty() ? group.none : countByRow(group, sources, repeating, counter);
  for (const source of sources)
    found = found.or(countByCode(group, source, others.and(source.rows), counter));
  return found;
}

/** The rows in which different codes may yield the same value. */
function repeatingRows(group: Group, sources: readonly ValueSource[], within: RowSet): RowSet {
  if (sources.length === 1 && sources[0]!.kind !== 'computed') return group.none;
  const repeating = RowSet.create(group.header.rowCount);
  const seen = RowSet.create(group.header.rowCount);
  for (const source of sources) {
    const applicable = within.and(source.rows);
    if (applicable.isEmpty()) continue;
    const { rows } = group.column(source.column).entries();
    for (let i = 0; i < rows.length; i++)
      if (applicable.has(rows[i]!)) (seen.has(rows[i]!) ? repeating : seen).add(rows[i]!);
  }
  return repeating;
}

/** The fast way: counts integers, and looks at each distinct value once. */
function countByCode(group: Group, source: ValueSource, within: RowSet, counter: Counter): RowSet {
  if (within.isEmpty()) return within;
  const column = group.column(source.column);
  const counts = column.countCodes(within);
  const hasValue = new Uint8Array(counts.length).fill(source.kind === 'verbatim' ? 1 : 0);
  column.forEachValue(counts, source.clues, (stored, code) => {
    const values = source.valuesOf(stored);
    if (values.length > 0) hasValue[code] = 1;
    for (const value of values.length > 1 ? new Set(values) : values) counter.add(value, counts[code]);
  });
  return column.rowsWithCodes(hasValue).and(within);
}

/** Walks the entries of all sources side by side. */
function countByRow(group: Group, sources: readonly ValueSource[], within: RowSet, counter: Counter): RowSet {
  const found = RowSet.create(group.header.rowCount);
  const cursors = sources.map((source) => {
    const column = group.column(source.column);
    return { source, stored: column.values(within), ...column.entries(), at: 0 };
  });
  for (const row of within.list()) {
    group.checkpoint();
    const values = new Set<string>();
    for (const cursor of cursors) {
      const { source, stored, rows, codes } = cursor;
      for (; cursor.at < rows.length && rows[cursor.at]! <= row; cursor.at++)
        if (rows[cursor.at] === row && source.rows.has(row))
          for (const value of source.valuesOf(stored[codes[cursor.at]!]!)) values.add(value);
    }
    if (values.size > 0) found.add(row);
    for (const value of values) counter.add(value);
  }
  return found;
}
