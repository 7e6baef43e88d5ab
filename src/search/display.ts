// Lists an event's fields and locates matches in them. For display only: it decides no result.
import { decodePayload, parseDocument } from './document.ts';
import { testOf } from './evaluate.ts';
import { isPathOnly } from './event.ts';
import { type Query, type Term } from './parse.ts';
import { type Range } from './pattern.ts';

const FIELDS_MAX = 1_000;
const PATH_CHARS_MAX = 512;
const MATCHES_MAX = 100;

type Field = readonly [name: string, value: string];

interface Displayed {
  readonly event: Uint8Array | undefined;
  readonly labels?: readonly string[] | undefined;
}

/** The labels `name:value`, then the first scalars of a JSON payload by their dotted paths. */
export function fieldsOf({ event, labels = [] }: Displayed): readonly Field[] {
  const fields = labels.flatMap((label): Field[] => {
    const colon = label.indexOf(':');
    return colon > 0 ? [[label.slice(0, colon), label.slice(colon + 1)]] : [];
  });
  const nodes = event ? parseDocument(decodePayload(event)) : [];
  const parents = [{ end: nodes.length, path: '' }];
  for (let i = 0; i < nodes.length && fields.length < FIELDS_MAX; i++) {
    while (parents.at(-1)!.end <= i) parents.pop();
    const { key, text, end } = nodes[i]!;
    const path = parents.at(-1)!.path + (typeof key === 'string' ? `.${key}` : '');
    const name = path.startsWith('..') ? path : path.slice(1);
    if (path.length > PATH_CHARS_MAX) i = end - 1;
    else if (text === undefined) parents.push({ end, path });
    else if (name !== '' && !labels.includes(`${name}:${text}`)) fields.push([name, text]);
  }
  return fields;
}

/** Ascending, disjoint matches in a value of `field`, or else in a payload that is not JSON. */
export function highlight(query: Query, text: string, field?: string): readonly Range[] {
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

function rangesOf(term: Term, text: string, field: string | undefined): readonly Range[] {
  const wholeIf = (isMatch: boolean): Range[] => (isMatch ? [[0, text.length]] : []);
  if (term.type === 'label') return wholeIf(term.label === (field === undefined ? text : `${field}:${text}`));
  const isValue = !('field' in term) || (field !== undefined && pathOf(field).startsWith(pathOf(term.field)));
  const test = isValue ? testOf(term) : testOf(term).pair;
  if (!test?.accepts(text)) return [];
  const ranges = test.locate(text, MATCHES_MAX);
  // A match in the decoded text has no position in this one.
  return ranges.length > 0 ? ranges : wholeIf(true);
}

function pathOf(field: string): string {
  return `${isPathOnly(field) ? field.slice(1) : field}.`;
}
