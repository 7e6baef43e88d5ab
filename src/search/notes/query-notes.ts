// The notes that follow from a query and the names of the fields, without reading an event.
import { aliasOf, isPathOnly } from '../event.ts';
import { mapTerms, termsOf, type Query } from '../parse.ts';
import { formatQuery } from '../print.ts';
import { NOT_FIELDS, twoValuesMessage, type Note, type NoteKind } from './note.ts';
import { eitherValue, renameField } from './rewrites.ts';
import { similarTo } from './similar-fields.ts';
import { literalOf } from './variants.ts';

const NOTES_PER_KIND_MAX = 4;

export interface KnownFields {
  /**
   * The fields of the scope, the most common first. They must include each field of the query for
   * which some event has a value, because a line has more spellings than can be listed.
   */
  readonly names: Iterable<string>;
  /** False if a field of the query may exist although `names` lacks it. */
  readonly isComplete: boolean;
  /** False only if nothing in the whole scope matches. */
  readonly hasMatches: boolean;
}

/** These notes count nothing, so their counts are lower bounds of zero. */
export function queryNotes(query: Query, { names, isComplete, hasMatches }: KnownFields): Note[] {
  const known = [...names];
  const fields = new Set(termsOf(query).flatMap((term) => ('field' in term ? term.field : [])));
  // Spares the fields that exist a search through all names.
  for (const name of known) fields.delete(name);
  const notes: Note[] = [];
  for (const field of isComplete ? fields : [])
    if (notes.length < NOTES_PER_KIND_MAX && !isAmong(field, known))
      notes.push(unknownField(query, field, known));
  if (hasMatches || notes.length > 0) return notes;
  return eitherValue(query, NOTES_PER_KIND_MAX).map((rewrite) =>
    noteOf('two-values', twoValuesMessage(rewrite.field), rewrite.query),
  );
}

function isAmong(field: string, names: readonly string[]): boolean {
  return [field, isPathOnly(field) ? field.slice(1) : (aliasOf(field) ?? field)].some((path) =>
    names.some((name) => name.startsWith(path) && (name[path.length] ?? '.') === '.'),
  );
}

function unknownField(query: Query, field: string, names: readonly string[]): Note {
  const fact = `no event has the field ${JSON.stringify(field)}`;
  const similar = names.find((name) => name.endsWith(`.${field}`)) ?? names.find(similarTo(field));
  if (similar !== undefined)
    return noteOf(
      'unknown-field',
      `${fact}; some have ${JSON.stringify(similar)}`,
      renameField(query, field, similar),
    );
  const advice = NOT_FIELDS.get(field);
  if (advice !== undefined) return noteOf('unknown-field', `${fact}; ${advice}`);
  const quoted = mapTerms(query, (term) =>
    'field' in term && term.field === field ? (literalOf(term) ?? term) : term,
  );
  return formatQuery(quoted) === formatQuery(query)
    ? noteOf('unknown-field', fact)
    : noteOf('unknown-field', `${fact}; to search for the text itself`, quoted);
}

function noteOf(kind: NoteKind, message: string, query?: Query): Note {
  return {
    kind,
    message,
    ...(query && { query: formatQuery(query) }),
    added: 0,
    removed: 0,
    isPartial: true,
  };
}
