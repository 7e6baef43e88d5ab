// The fields of loaded events, and the table columns made of them. A field has the values of the
// labels of that name, or else those at its dotted path.
import { fieldOf } from '../../core/base/json.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import { lacksLabels } from '../../core/protocol/proofs/payloads.ts';
import { type ValueCounts } from '../search/api.ts';
import { type LoggedEvent } from '../../core/verify/logged-event.ts';
import { revealControls } from './reveal-controls.ts';
import { type Field } from './message.ts';
import { fieldsOf } from '../../core/search/display.ts';

export const SAMPLE_ROWS = 500;
export const TOP_VALUES = 10;
const DEFAULT_COLUMNS = 3;
const WIDTH_MIN = 8;
const WIDTH_MAX = 24;
/** Titles of the columns that the log fills, in the table and in exports. */
const BUILT_IN = /^\s*(version|(event|log)?time|writer|message|payload|digest)(\s|$)/i;
/** The names that common audit formats give the actor, the action and the outcome. */
export const ROLES = [
  ['actor', 'actor.name', 'actor.id', 'user', 'user.name', 'user.username', 'userIdentity.arn'],
  ['action', 'event.action', 'eventName', 'verb', 'method'],
  ['outcome', 'event.outcome', 'errorCode', 'responseStatus.code', 'status', 'level'],
];
/** The columns of the standard audit event, with their titles. */
const STANDARD = new Map([
  ['actor.name', 'Actor'],
  ['action', 'Action'],
  ['targets.name', 'Target'],
]);
const TITLES = new Map([...STANDARD, ['actor', 'Actor']]);

/**
 * The title of a column. Writers choose field names, so a name must not pass as a built-in column.
 */
export const titleOf = (column: string): string =>
  TITLES.get(column) ?? revealControls(BUILT_IN.test(column) ? `${column} (field)` : column);

/** The name `label` stands for whole labels, so a member of that name is written as a path. */
const pathName = (name: string): string => (name === 'label' ? '.label' : name);

/**
 * The fields of a payload. `all` adds the pairs and JSON inside a log line to the payload's own
 * members.
 */
export function payloadFields(
  { payload }: LoggedEvent,
  which: 'all' | 'members' = 'members',
): readonly Field[] {
  return fieldsOf({ payload }, which).map(([name, value]) => ({
    name: pathName(name),
    value,
  }));
}

export function labelField(label: string): Field {
  const [, name = 'label', value = label] = /^(?!label:)(\w[\w.-]*):(.*)$/s.exec(label) ?? [];
  return { name, value };
}

const labelFields = ({ labels = [] }: LoggedEvent): readonly Field[] => labels.map(labelField);

/** The event's values, by field. A label takes precedence over the members of the same name. */
export function valuesOf(event: LoggedEvent): ReadonlyMap<string, ReadonlySet<string>> {
  const values = new Map<string, Set<string>>();
  const labels = labelFields(event);
  const labelled = new Set(labels.map(({ name }) => name));
  for (const { name, value } of [
    ...labels,
    ...payloadFields(event, 'all').filter((one) => !labelled.has(one.name)),
  ])
    values.set(name, (values.get(name) ?? new Set<string>()).add(value));
  return values;
}

/**
 * The fields that a cell shows. An actor or target without a display name is shown by its
 * identifier.
 */
export function cellFields(event: LoggedEvent, column: string): readonly Field[] {
  const values = valuesOf(event);
  const fieldsNamed = (name: string) => [...(values.get(name) ?? [])].map((value) => ({ name, value }));
  const [, role] = /^(actor|targets)\.name$/.exec(column) ?? [];
  if (role === undefined) return fieldsNamed(column);
  const parties = [fieldOf(decodeJson(event.text ?? ''), role)].flat();
  const named = new Set(parties.filter((one) => fieldOf(one, 'name')).map((one) => fieldOf(one, 'id')));
  return [...fieldsNamed(column), ...fieldsNamed(`${role}.id`).filter(({ value }) => !named.has(value))];
}

export const cellOf = (event: LoggedEvent, column: string): readonly string[] =>
  cellFields(event, column).map(({ value }) => value);

/**
 * True if the cell's value is unknown, because the label names are missing. An empty cell would
 * claim that the event has no such label.
 */
export const isUnknown = (event: LoggedEvent, column: string): boolean =>
  lacksLabels(event) && cellOf(event, column).length === 0;

/**
 * True if the event certainly lacks the field. False if its payload or label names are absent,
 * because they may have had the field.
 */
export const lacksField = (event: LoggedEvent, name: string): boolean =>
  event.payload !== undefined && !lacksLabels(event) && !valuesOf(event).has(name);

/** The cell as text, for exports. */
export function textOf(event: LoggedEvent, column: string): string {
  return isUnknown(event, column) ? '(label names missing)' : cellOf(event, column).join(', ');
}

export interface FieldSummary extends Pick<ValueCounts, 'values'> {
  readonly name: string;
  /** The number of sampled events that have the field. */
  readonly events: number;
}

/** Summarizes the fields of a sample of the rows, the most frequent fields first. */
export function summarizeFields(rows: readonly LoggedEvent[]): readonly FieldSummary[] {
  const fields = new Map<string, { events: number; readonly counts: Map<string, number> }>();
  for (const row of rows.slice(0, SAMPLE_ROWS)) {
    for (const [name, values] of valuesOf(row)) {
      const field = fields.get(name) ?? { events: 0, counts: new Map<string, number>() };
      fields.set(name, field);
      field.events++;
      for (const value of values) field.counts.set(value, (field.counts.get(value) ?? 0) + 1);
    }
  }
  const summaries = [...fields].map(([name, { events, counts }]) => {
    const top = [...counts].sort((a, b) => b[1] - a[1]).slice(0, TOP_VALUES);
    return { name, events, values: top.map(([value, count]) => ({ value, count })) };
  });
  return summaries.sort((a, b) => b.events - a.events || (a.name < b.name ? -1 : 1));
}

/** Appends the further fields that the node lists for the scope. */
export function withNames(
  fields: readonly FieldSummary[],
  names: readonly string[],
): readonly FieldSummary[] {
  const further = new Set(names.map(pathName));
  for (const { name } of fields) further.delete(name);
  return [...fields, ...[...further].map((name) => ({ name, events: 0, values: [] }))];
}

/** The default columns: a field for each role, then the most frequent labels. */
export function defaultColumns(rows: readonly LoggedEvent[]): readonly string[] {
  const names = summarizeFields(rows).map(({ name }) => name);
  if (names.includes('actor.id') && names.includes('action') && !names.includes('actor'))
    return [...STANDARD.keys()];
  const labelled = new Set(rows.flatMap(labelFields).map(({ name }) => name));
  const roles = ROLES.flatMap((role) => role.find((name) => names.includes(name)) ?? []);
  const labels = names.filter((name) => labelled.has(name) && name !== 'date' && name !== 'qed');
  return [...new Set([...roles, ...labels])].slice(0, DEFAULT_COLUMNS);
}

/** A column's width in characters, which fits its title and most values. */
export function widthOf(rows: readonly LoggedEvent[], column: string): number {
  const lengths = rows.slice(0, 100).flatMap((row) => cellOf(row, column)[0]?.length ?? []);
  const typical = lengths.sort((a, b) => a - b)[Math.floor(0.9 * lengths.length)] ?? 0;
  return Math.min(WIDTH_MAX, Math.max(WIDTH_MIN, typical, titleOf(column).length));
}
