// Finds the columns that hold the values of a field, in the places where `SearchedEvent` looks:
// labels, the pointers of rules, the path of that name, and lines.
import { unindexedLabel, UNPARSED_LABEL } from '../../../core/protocol/label-rules/derive.ts';
import { pointerTokens, type LabelRule } from '../../../core/protocol/label-rules/rule.ts';
import { aliasOf, isPathOnly, rulesCover, valuesOfRule } from '../../../core/search/event.ts';
import { relateKeys } from '../../../core/search/line/index-keys.ts';
import { LINE_MEMBERS } from '../../../core/search/line/line.ts';
import { valuesInLine } from '../../../core/search/line/lookup.ts';
import { ANY_VALUE, clueOf, type Clue } from './column.ts';
import { type Group } from './group.ts';
import { type RuleHistories } from './question.ts';
import { type RowSet } from './row-set.ts';
import { divideByRules, type RuleContext } from './rules.ts';
import { LINE_VALUES, TEXT, UNINDEXED_LINES } from './schema.ts';

/** A column that gives values to a field. */
export interface ValueSource {
  readonly column: number;
  /** The rows for which it does. */
  readonly rows: RowSet;
  /** Whether a stored text is the value itself, a label that ends in it, or anything else. */
  readonly kind: 'verbatim' | 'label' | 'computed';
  readonly valuesOf: (stored: string) => readonly string[];
  /** What a stored text needs to have any value. */
  readonly clues?: readonly Clue[] | undefined;
}

export interface LineSource extends ValueSource {
  /** The member that holds the lines. */
  readonly member: string;
}

export interface FieldSources {
  /** Labels, rules and members. */
  readonly own: readonly ValueSource[];
  /** The values that the build found in lines. They apply only to rows without own values. */
  readonly lineValues: readonly ValueSource[];
  /**
   * The whole lines, for the rows that `lineValues` cannot decide. They too apply only to rows
   * without own values.
   */
  readonly lines: readonly LineSource[];
  /** The rows with a rule of this name at the snapshot, for which `name:text` is exact. */
  readonly exact: RowSet;
  /** The rows with a rule whose pointer the columns cannot follow. */
  readonly unknown: RowSet;
}

/** The field, and then what it stands for in an event without it. */
export function namesOf(field: string): readonly string[] {
  const alias = aliasOf(field);
  return alias === undefined ? [field] : [field, alias];
}

export class Fields {
  readonly #group: Group;
  readonly #histories: RuleHistories;
  readonly #resolved = new Map<string, FieldSources>();

  constructor(group: Group, histories: RuleHistories) {
    this.#group = group;
    this.#histories = histories;
  }

  /** Ignores its alias. */
  sources(field: string): FieldSources {
    if (!this.#resolved.has(field)) this.#resolved.set(field, resolve(this.#group, this.#histories, field));
    return this.#resolved.get(field)!;
  }

  /** The rows for which the sources of the field or its alias are incomplete. */
  unknownRows(field: string): RowSet {
    return namesOf(field).reduce((rows, name) => rows.or(this.sources(name).unknown), this.#group.none);
  }

  /** The rows of `within` to which these sources give a value. */
  rowsWithValue(sources: readonly ValueSource[], within: RowSet): RowSet {
    let found = this.#group.none;
    for (const { column, rows, kind, valuesOf, clues } of sources) {
      const test =
        kind === 'verbatim' ? ANY_VALUE : { accepts: (one: string) => valuesOf(one).length > 0, clues };
      found = found.or(this.#group.rowsWhere([column], test, within.and(rows)));
    }
    return found;
  }

  /** True if any of these rows has the field or its alias. */
  occursIn(field: string, within: RowSet): boolean {
    const sources = namesOf(field).flatMap((name) => [
      ...this.sources(name).own,
      ...this.sources(name).lineValues,
      ...this.sources(name).lines,
    ]);
    return sources.some(({ column: number, rows, kind, valuesOf, clues }) => {
      if (kind === 'verbatim') return !this.#group.rowsWhere([number], ANY_VALUE, within.and(rows)).isEmpty();
      const column = this.#group.column(number);
      let isFound = false;
      column.forEachValue(column.countCodes(within.and(rows)), clues, (stored) => {
        isFound ||= valuesOf(stored).length > 0;
      });
      return isFound;
    });
  }
}

function resolve(group: Group, histories: RuleHistories, field: string): FieldSources {
  const schema = group.schema();
  const { all, none } = group;
  group.checkpoint();
  if (isPathOnly(field)) {
    const own = group.inScope(schema.atPath(field.slice(1))).map((column) => verbatimSource(column, all));
    return { own, lineValues: [], lines: [], exact: none, unknown: none };
  }

  const own = schema.ofLabel(`${field}:`).map((column) => labelSource(column, all, field));
  let uncovered = none;
  let exact = none;
  let unknown = none;
  for (const ruled of divideByRules(group, histories, field)) {
    if (ruled.current.length > 0) exact = exact.or(ruled.rows);
    // A covered row has all its values among its labels.
    const rows = rulesCover(field, ruled.rules, ruled.current)
      ? group
          .rowsWithLabel(UNPARSED_LABEL, ruled.rows)
          .or(group.rowsWithLabel(unindexedLabel(field), ruled.rows))
      : ruled.rows;
    if (rows.isEmpty()) continue;
    uncovered = uncovered.or(rows);
    const sources = payloadSources(group, field, ruled, rows);
    if (sources) for (const source of sources) own.push(source);
    else unknown = unknown.or(rows);
  }
  return { own, ...resolveInLines(group, field, uncovered), exact, unknown };
}

/** Undefined if the columns cannot follow a pointer. */
function payloadSources(
  group: Group,
  field: string,
  { rules, current }: RuleContext,
  rows: RowSet,
): ValueSource[] | undefined {
  const schema = group.schema();
  // A rule hides the path of its name, but only in the events that were logged under it.
  const verbatim = new Set(rules.length === 0 ? group.inScope(schema.atPath(field)) : []);
  const computed = new Map<number, ValueSource>();
  for (const rule of [...rules, ...current]) {
    const columns = schema.atPointer(pointerTokens(rule.pointer));
    if (!columns) return undefined;
    for (const column of columns)
      if (rule.type === 'value') verbatim.add(column);
      else computed.set(column, ruleSource(column, rows, rule));
  }
  return [...Array.from(verbatim, (column) => verbatimSource(column, rows)), ...computed.values()];
}

function verbatimSource(column: number, rows: RowSet): ValueSource {
  return { column, rows, kind: 'verbatim', valuesOf: (stored) => [stored] };
}

function ruleSource(column: number, rows: RowSet, rule: LabelRule): ValueSource {
  return { column, rows, kind: 'computed', valuesOf: (stored) => valuesOfRule(rule, stored) };
}

function labelSource(column: number, rows: RowSet, field: string): ValueSource {
  const prefix = `${field}:`;
  return {
    column,
    rows,
    kind: 'label',
    valuesOf: (label) => (label.startsWith(prefix) ? [label.slice(prefix.length)] : []),
  };
}

function resolveInLines(
  group: Group,
  field: string,
  rows: RowSet,
): Pick<FieldSources, 'lineValues' | 'lines'> {
  const lines = lineSources(group, field, rows);
  const relationOf = relateKeys(
    field,
    lines.map(({ member }) => member),
  );
  if (lines.length === 0 || !relationOf) return { lineValues: [], lines };

  const schema = group.schema();
  const columns: number[] = [];
  let seen = group.none;
  let unclear = group.rowsWhere([UNINDEXED_LINES], ANY_VALUE, rows);
  const relationTo = (column: number) => relationOf(String(schema.paths[column]!.key));
  const related = schema.where(
    (one) => schema.paths[one]!.parent === LINE_VALUES && relationTo(one) !== 'unrelated',
  );
  for (const column of group.inScope(related)) {
    const relation = relationTo(column);
    const found = group.rowsWhere([column], ANY_VALUE, rows);
    if (relation === 'same') columns.push(column);
    unclear = unclear.or(relation === 'same' ? found.and(seen) : found);
    seen = seen.or(found);
  }
  return {
    lineValues: columns.map((column) => verbatimSource(column, rows.without(unclear))),
    lines: lines.map((source) => ({ ...source, rows: unclear })),
  };
}

function lineSources(group: Group, field: string, rows: RowSet): LineSource[] {
  const columns = LINE_MEMBERS.flatMap((member) =>
    group
      .schema()
      .atPointer([member])!
      .map((column) => ({ member, column })),
  );
  if (!group.column(TEXT).isEmpty()) columns.push({ member: 'message', column: TEXT });
  return columns.map(({ member, column }) => ({
    column,
    member,
    rows,
    kind: 'computed',
    valuesOf: (text) => valuesInLine({ member, text }, field),
    // A line has the last part of the name, unless it is itself the value.
    clues: field === member ? undefined : [{ ...clueOf(field.split('.').slice(-1)), isEmbedded: true }],
  }));
}
