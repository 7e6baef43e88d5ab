// Validates and completes the text of a query.
import { highlight } from '../../core/search/display.ts';
import { parseQuery, QueryError } from '../../core/search/parse.ts';
import { addFilter, fieldTerm } from '../../core/search/print.ts';
import { labelField, type FieldSummary } from '../../client/display/columns.ts';
import { type Field, type Highlighter } from '../../client/display/message.ts';

const COMPLETIONS = 8;
const COMPLETION_CHARS = 150;

const fieldOf = (name: string | undefined) => (name === 'label' ? undefined : name);

export const withFilter = (text: string, { name, value }: Field, isExcluded: boolean): string =>
  addFilter(text, fieldOf(name), value, isExcluded);

export function readQuery(text: string): { readonly highlight: Highlighter; readonly problem?: QueryError } {
  try {
    const query = parseQuery(text);
    return { highlight: (value, field) => highlight(query, value, fieldOf(field)) };
  } catch (problem) {
    if (!(problem instanceof QueryError)) throw problem;
    return { highlight: () => [], problem };
  }
}

/** The term that is being typed, or '' within quotes and for an operator. */
export function lastWord(text: string): string {
  const word = text
    .split(/[\s()"]/)
    .at(-1)!
    .replace(/^-/, '');
  return text.split('"').length % 2 === 0 || /^(?:and|or|not)$/i.test(word) ? '' : word;
}

/** Completions of a word: first field names, which end with a colon, then terms. */
export function completions(
  word: string,
  fields: readonly FieldSummary[],
  labels: readonly string[],
): readonly string[] {
  if (word === '') return [];
  const fits = (text: string): boolean =>
    text.length <= COMPLETION_CHARS && text.toLowerCase().includes(word.toLowerCase());
  const names = fields.map(({ name }) => name).filter((name) => /^[\w.]+$/.test(name) && fits(name));
  const sampled = fields.flatMap(({ name, values }) => values.map(({ value }) => ({ name, value })));
  const terms = [...labels.map(labelField), ...sampled]
    .filter(({ name, value }) => fits(`${name}:${value}`) || fits(`${name}=${value}`))
    .map(({ name, value }) => fieldTerm(fieldOf(name), value));
  return [...new Set([...names.map((name) => `${name}:`), ...terms])].slice(0, COMPLETIONS);
}
