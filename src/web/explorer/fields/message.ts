// Chooses what one line of the table shows of an event: the matches first, then its message.

export interface Field {
  readonly name: string;
  readonly value: string;
}

/** Ascending and disjoint. The end is exclusive. */
type Ranges = readonly (readonly [start: number, end: number])[];

/** Finds the query's matches in a value of a field, or in a payload that is not JSON. */
export type Highlighter = (text: string, field?: string) => Ranges;

const FIELDS_MAX = 8;
const MARKS_MAX = 100;
/** The characters that an excerpt keeps before its first match. */
const LEAD_CHARS = 16;
/** Resource names differ only after this, and would look equal in a narrow cell. */
const ARN_PREFIX = /^arn:(?:[^:\s]*:){4}/;
const PROSE = /(?:message|msg|description|reason|^log|^text)$/i;
const SUBJECT = /^(?:target|resource|object|metadata|details|request(?:Parameters|URI))/;
const BOOKKEEPING = /(?:version|time|timestamp|date|salt|occurredAt|(?:request|event|audit)_?id)$/i;
/** The standard event's columns make these redundant. */
const SUMMARIZED = /^(?:actor\.|targets\.|salt$|occurredAt$)/;

export const isProse = (name: string): boolean => name === 'outcome' || PROSE.test(name);

export function messageOf(
  fields: readonly Field[],
  columns: readonly string[],
  highlight: Highlighter,
): readonly Field[] {
  function rankOf({ name, value }: Field): number {
    if (highlight(value, name).length > 0) return 0;
    if (value === '' || value === 'null' || BOOKKEEPING.test(name)) return 4;
    if (isProse(name)) return 1;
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

/** Splits at most `chars` characters at the matches. A late first match is moved into view. */
export function excerpt(text: string, ranges: Ranges, chars: number): readonly Piece[] {
  const prefix = chars === Infinity ? 0 : (ARN_PREFIX.exec(text)?.[0].length ?? 0);
  const first = ranges[0]?.[0] ?? prefix;
  let at = first > prefix + chars / 4 ? Math.max(0, first - LEAD_CHARS) : Math.min(first, prefix);
  const limit = Math.min(text.length, at + chars);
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
