// Chooses what one line of the table shows of an event: the matches first, then its message.
import { fieldTerm, formatQuery } from '../../core/search/print.ts';

export interface Field {
  readonly name: string;
  readonly value: string;
}

/** Ranges of a text, ascending and disjoint. Each end is exclusive. */
type Ranges = readonly (readonly [start: number, end: number])[];

/** Finds the query's matches in a value of a field, or in a payload that is not JSON. */
export type Highlighter = (text: string, field?: string) => Ranges;

const FIELDS_MAX = 8;
const MARKS_MAX = 100;
/** The characters that an excerpt keeps before its first match. */
const LEAD_CHARS = 16;
/**
 * Matches the prefix of an ARN. Resource names differ only after it, and would otherwise look equal
 * in a narrow cell.
 */
const ARN_PREFIX = /^arn:(?:[^:\s]*:){4}/;
/**
 * Matches runs of printable text. A row cannot show other characters as they are, or a search box
 * cannot hold them.
 */
const PRINTABLE = /[^\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}\p{Default_Ignorable_Code_Point}]+/gu;
const PROSE = /(?:message|msg|description|reason|^log|^text)$/i;
const SUBJECT = /^(?:target|resource|object|metadata|details|request(?:Parameters|URI))/;
/** No column shows whom the actor represented, so the message has that early. */
const REPRESENTED = /^onBehalfOf\.(?:id|name)$/;
const BOOKKEEPING = /(?:version|time|timestamp|date|salt|occurredAt|(?:request|event|audit)_?id)$/i;
/**
 * The fields that the standard event's columns make redundant. Those columns do not show metadata.
 */
const SUMMARIZED = /^(?:(?:actor|targets)\.(?!metadata\.)|onBehalfOf\.(?:type|email)$|salt$|occurredAt$)/;

export const isProse = (name: string): boolean => name === 'outcome' || PROSE.test(name);

export function messageOf(
  fields: readonly Field[],
  columns: readonly string[],
  highlight: Highlighter,
): readonly Field[] {
  function rankOf({ name, value }: Field): number {
    if (highlight(value, name).length > 0) return 0;
    if (value === '' || value === 'null' || BOOKKEEPING.test(name)) return 4;
    if (isProse(name) || REPRESENTED.test(name)) return 1;
    return SUBJECT.test(name) ? 2 : 3;
  }
  return fields
    .filter(({ name }) => !columns.includes(name))
    .map((field) => ({ field, rank: rankOf(field) }))
    .filter(
      ({ field, rank }) => rank === 0 || !columns.includes('targets.name') || !SUMMARIZED.test(field.name),
    )
    .sort((a, b) => a.rank - b.rank)
    .slice(0, FIELDS_MAX)
    .map(({ field }) => field);
}

interface Piece {
  readonly text: string;
  readonly isMatch: boolean;
}

/**
 * The range of at most `chars` characters to show. It moves so that a late first match is in view.
 */
function windowOf(text: string, ranges: Ranges, chars: number): [start: number, end: number] {
  const prefix = chars === Infinity ? 0 : (ARN_PREFIX.exec(text)?.[0].length ?? 0);
  const first = ranges[0]?.[0] ?? prefix;
  const start = first > prefix + chars / 4 ? Math.max(0, first - LEAD_CHARS) : Math.min(first, prefix);
  return [start, Math.min(text.length, start + chars)];
}

/**
 * The field as a search term that matches its event. A long or multi-line value is cut to the part
 * with its first match, and wildcards stand for the rest.
 */
export function pairOf(
  { name, value }: Field,
  ranges: Ranges,
  chars: number,
): { readonly key: string; readonly pieces: readonly Piece[] } {
  const [from, to] = windowOf(value, ranges, chars);
  const lines = [...value.slice(from, to).matchAll(PRINTABLE)];
  const line = lines.find((one) => from + one.index + one[0].length > (ranges[0]?.[0] ?? 0)) ?? lines[0];
  const part = line?.[0] ?? '';
  const start = from + (line?.index ?? 0);
  const end = start + part.length;
  const literals = [...(start > 0 ? [''] : []), part, ...(end < value.length ? [''] : [])];
  const term =
    part === value ? fieldTerm(name, value) : formatQuery({ type: 'pattern', field: name, literals });
  const field = fieldTerm(name, '').slice(0, -'=""'.length);
  const shown = term.slice(field.length + 1);
  // In quotes, a star is a wildcard only after a colon.
  const key = field + (part !== value && shown.startsWith('"') ? ':' : '=');
  const inPart = ranges.filter(([first, last]) => first < end && last > start);
  // Escaping shifts the positions of matches, so an escaped value is marked as a whole.
  const offset = shown.indexOf(part);
  const marks: Ranges =
    offset < 0
      ? inPart.slice(0, 1).map(() => [0, shown.length])
      : inPart.map(([first, last]) => [
          offset + Math.max(first, start) - start,
          offset + Math.min(last, end) - start,
        ]);
  return { key, pieces: excerpt(shown, marks, Infinity) };
}

/** Splits at most `chars` characters at the matches. */
export function excerpt(text: string, ranges: Ranges, chars: number): readonly Piece[] {
  const [from, limit] = windowOf(text, ranges, chars);
  let at = from;
  const ellipsis = { text: '…', isMatch: false };
  const pieces = at > 0 ? [ellipsis] : [];
  function advance(to: number, isMatch: boolean): void {
    const end = Math.min(to, limit);
    if (end > at) pieces.push({ text: text.slice(at, end), isMatch });
    at = end;
  }
  for (const [start, end] of ranges.slice(0, MARKS_MAX)) {
    advance(start, false);
    advance(end, true);
  }
  advance(limit, false);
  return limit < text.length ? [...pieces, ellipsis] : pieces;
}
