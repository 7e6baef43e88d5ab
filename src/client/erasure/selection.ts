// Validates the query and the reason of an erasure, which cannot be undone.
import { usage } from '../../base/errors.ts';
import { parseQuery, termsOf, type Query, type Term } from '../../search/parse.ts';
import { compilePattern, fits, type Pattern } from '../../search/pattern.ts';

/** Returns the query to search with. `*` selects all events of a named tenant. */
export function readSelection(text: string, hasNamedTenant: boolean): string {
  if (text === '*' && hasNamedTenant) return '';
  if (isSelective(parseQuery(text))) return text;
  throw usage(
    'the query, or one of its alternatives, names nothing to erase and would select unrelated events',
    {
      hint: 'Check it for an empty value. To erase a whole tenant, name the tenant and use the query *.',
    },
  );
}

/** The reason is logged permanently. `query` is the result of `readSelection`. */
export function checkReason(reason: string, query: string): void {
  const hint = 'Give a case number as the reason.';
  // JavaScript callers are not type-checked.
  if (typeof reason !== 'string') throw usage('an erasure requires a reason', { hint });
  const words = termsOf(parseQuery(query)).flatMap(wordOf);
  if (words.some((word) => fits(word, reason.normalize())))
    throw usage('the reason contains a word of the query, and can never be erased', { hint });
}

/** The text of a word or phrase, to be found anywhere. Text with a colon can parse as a field. */
export function wordOf(term: Term): readonly Pattern[] {
  if (term.type === 'text') return [compilePattern(term.literals, 'character')];
  return term.type === 'contains' ? [compilePattern([`${term.field}:${term.value}`], 'character')] : [];
}

/** An empty phrase matches everything, which an unset shell variable must not request. */
export function isSelective(query: Query): boolean {
  if (query.type === 'and') return query.operands.some(isSelective);
  if (query.type === 'or') return query.operands.every(isSelective);
  if (query.type === 'text') return /[\p{L}\p{N}]/u.test(query.literals.join(''));
  return query.type !== 'not';
}
