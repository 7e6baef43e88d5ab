// Table columns. A column is a label name such as `actor`, or a JSON pointer such as `/user/ip`.
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { lacksLabels } from '../../protocol/proofs/payloads.ts';
import { decodeJson } from '../../crypto/encoding.ts';
import { compilePointers, scanJson } from '../../protocol/label-rules/scanner.ts';
import { revealControls } from './detail/payload-tokens.ts';
import { nameOf } from './query.ts';

/** The column of the labels without a name. No name contains a colon. */
export const UNNAMED = ':';
const LEADING = ['actor', 'user', 'action', 'service'];
const DEFAULT_COLUMNS = 4;
const SAMPLE_ROWS = 200;
const CHOICES_MAX = 100;
const VALUES_MAX = 8;
const [WIDTH_MIN, WIDTH_MAX] = [10, 26];
/** Titles of the columns that the log fills, in the table and in exports. */
const BUILT_IN = /^\s*(version|time|writer|event|payload|digest)(\s|$)/i;

const isField = (column: string): boolean => column.startsWith('/');

/** Writers choose label names, so a name must not pass as a built-in column. */
export function titleOf(column: string): string {
  if (column === UNNAMED) return 'labels';
  return revealControls(BUILT_IN.test(column) ? `${column} (label)` : column);
}

function columnOf(label: string): string {
  const name = nameOf(label);
  return name === '' || isField(name) ? UNNAMED : name;
}

/** Who and what come first, then the most frequent names. */
export function labelColumns(rows: readonly LoggedEvent[]): readonly string[] {
  const counts = new Map<string, number>();
  for (const { labels = [] } of rows.slice(0, SAMPLE_ROWS))
    for (const name of new Set(labels.map(columnOf))) counts.set(name, (counts.get(name) ?? 0) + 1);
  const others = [...counts.keys()].filter((name) => !LEADING.includes(name));
  others.sort((a, b) => counts.get(b)! - counts.get(a)!);
  return [...LEADING.filter((name) => counts.has(name)), ...others].slice(0, CHOICES_MAX);
}

export function defaultColumns(rows: readonly LoggedEvent[]): readonly string[] {
  return labelColumns(rows)
    .filter((name) => name !== 'date' && name !== 'qed')
    .slice(0, DEFAULT_COLUMNS);
}

/** Pointers to the values in some of the payloads, as suggestions. */
export function fieldColumns(rows: readonly LoggedEvent[]): readonly string[] {
  const pointers = new Set<string>();
  function visit(value: unknown, pointer: string, depth: number): void {
    if (pointers.size >= CHOICES_MAX || value === null || depth > 4) return;
    if (Array.isArray(value)) visit(value[0] ?? null, `${pointer}/*`, depth + 1);
    else if (typeof value === 'object') {
      for (const [name, field] of Object.entries(value))
        visit(field, `${pointer}/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`, depth + 1);
    } else if (pointer !== '') pointers.add(pointer);
  }
  for (const { text = '' } of rows.slice(0, 20)) visit(decodeJson(text), '', 0);
  return [...pointers].sort();
}

/** The number of characters that fits the title and most values. */
export function widthOf(rows: readonly LoggedEvent[], column: string): number {
  const lengths = rows.slice(0, SAMPLE_ROWS).map((row) => cellOf(row, column)[0]?.text.length ?? 0);
  const typical = lengths.sort((a, b) => a - b)[Math.floor(0.9 * lengths.length)] ?? 0;
  return Math.min(WIDTH_MAX, Math.max(WIDTH_MIN, typical, titleOf(column).length));
}

export interface CellValue {
  readonly text: string;
  /** The label that filters by this value. Fields are not indexed, so they have none. */
  readonly label?: string;
}

/** The cell as text, for exports. */
export function textOf(event: LoggedEvent, column: string): string {
  if (isUnknown(event, column)) return '(label names missing)';
  return cellOf(event, column)
    .map(({ text }) => text)
    .join(', ');
}

/** An empty cell would claim that the event has no such label. */
export const isUnknown = (event: LoggedEvent, column: string): boolean =>
  lacksLabels(event) && !isField(column);

/** Fields are read by the scanner of the label rules, so both show the same value. */
export function cellOf({ labels = [], event }: LoggedEvent, column: string): readonly CellValue[] {
  if (!isField(column)) {
    return labels
      .filter((label) => columnOf(label) === column)
      .map((label) => ({ label, text: (column !== UNNAMED && label.slice(column.length + 1)) || label }));
  }
  const values: CellValue[] = [];
  const isJson =
    event !== undefined &&
    scanJson(event, compilePointers([column]), (_, text) => {
      if (values.length < VALUES_MAX) values.push({ text });
    });
  return isJson ? values : [];
}
