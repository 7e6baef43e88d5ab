// Lists an event's fields and locates matches in them. For display only: it decides no result.
import { decodePayload, parseDocument, scalarsOf, type Field } from './document.ts';
import { testOf } from './evaluate.ts';
import { aliasOf, isPathOnly } from './event.ts';
import { fieldsOfPayload } from './fields.ts';
import { LINE_MEMBERS, type Line } from './line/line.ts';
import { findInLine } from './line/lookup.ts';
import { type FieldTerm, type Query, type Term } from './parse.ts';
import { type TextRange } from './pattern.ts';

const FIELDS_MAX = 1_000;
const MATCHES_MAX = 100;

interface Displayed {
  readonly payload: Uint8Array | undefined;
  readonly labels?: readonly string[] | undefined;
}

/**
 * The fields to show for an event: its labels `name:value`, then the first fields of its payload.
 * With `members`, only the payload's JSON members are listed.
 */
export function fieldsOf(
  { payload, labels = [] }: Displayed,
  which: 'all' | 'members' = 'all',
): readonly Field[] {
  const fields = labels.flatMap((label): Field[] => {
    const colon = label.indexOf(':');
    return colon > 0 ? [[label.slice(0, colon), label.slice(colon + 1)]] : [];
  });
  const source = payload ? decodePayload(payload) : '';
  const nodes = parseDocument(source);
  for (const [name, value] of which === 'all' ? fieldsOfPayload(source, nodes) : scalarsOf(nodes)) {
    if (fields.length >= FIELDS_MAX) break;
    if (!labels.includes(`${name}:${value}`)) fields.push([name, value]);
  }
  return fields;
}

/**
 * The ranges to highlight, ascending and disjoint. `text` is a value of `field`, or without `field`
 * a payload that is not JSON.
 */
export function highlight(query: Query, text: string, field?: string): readonly TextRange[] {
  const ranges = wantedTerms(query, true).flatMap((term) => rangesOf(term, text, field));
  const merged: [number, number][] = [];
  for (const [start, end] of ranges.sort((a, b) => a[0] - b[0])) {
    const last = merged.at(-1);
    if (last && start <= last[1]) last[1] = Math.max(last[1], end);
    else if (start < end) merged.push([start, end]);
  }
  return merged;
}

function wantedTerms(query: Query, isWanted: boolean): readonly Term[] {
  if (query.type === 'not') return wantedTerms(query.operand, !isWanted);
  if ('operands' in query) return query.operands.flatMap((operand) => wantedTerms(operand, isWanted));
  return isWanted ? [query] : [];
}

function rangesOf(term: Term, text: string, field: string | undefined): readonly TextRange[] {
  const wholeIf = (isMatch: boolean): TextRange[] => (isMatch ? [[0, text.length]] : []);
  if (term.type === 'label') return wholeIf(term.label === (field === undefined ? text : `${field}:${text}`));
  const member = field ?? 'message';
  if ('field' in term && !isAtOrBelow(member, term.field))
    return LINE_MEMBERS.includes(member) ? rangesInLine(term, { member, text }) : [];
  const test = testOf(term);
  if (!test.accepts(text)) return [];
  const ranges = test.locate(text, MATCHES_MAX);
  // A match in the decoded text has no position in the displayed text, so highlight all of it.
  return ranges.length > 0 ? ranges : wholeIf(true);
}

/**
 * The ranges of the matching name=value pairs, or the whole line if the match has no position in
 * it.
 */
function rangesInLine(term: FieldTerm, line: Line): readonly TextRange[] {
  const { accepts, inLine } = testOf(term);
  if (!inLine?.(line)) {
    const field = aliasOf(term.field);
    return field === undefined ? [] : rangesInLine({ ...term, field }, line);
  }
  const ranges = findInLine(line, term.field).flatMap(({ value, pair }): TextRange[] =>
    pair?.text === line.text && accepts(value)
      ? [[pair.separator - pair.name.length, pair.start + value.length]]
      : [],
  );
  return ranges.length > 0 ? ranges.slice(0, MATCHES_MAX) : [[0, line.text.length]];
}

function isAtOrBelow(name: string, field: string): boolean {
  return [field, aliasOf(field) ?? field].some((one) => pathOf(name).startsWith(pathOf(one)));
}

function pathOf(field: string): string {
  return `${isPathOnly(field) ? field.slice(1) : field}.`;
}
