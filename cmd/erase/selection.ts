// Validates the query of an erasure, which cannot be undone.
import { type TenantOption } from '../../src/client/session.ts';
import { parseQuery, termsOf, type Query, type Term } from '../../src/search/parse.ts';
import { compilePattern, fits, type Pattern } from '../../src/search/pattern.ts';
import { usage } from '../cli/flags.ts';
import { readQuery } from '../cli/query-flags.ts';

export function readSelection(text: string, tenant: TenantOption | undefined, reason: string): string {
  if (text === '*' && tenant !== undefined) return '';
  const query = parseQuery(readQuery(text));
  if (!isSelective(query))
    throw usage(
      '--query, or one of its alternatives, names nothing to erase and would select unrelated events',
      {
        hint: "Check it for an empty value. To erase a tenant, use --query '*' --tenant NAME.",
      },
    );
  if (
    termsOf(query)
      .flatMap(wordOf)
      .some((word) => fits(word, reason.normalize()))
  )
    throw usage('--reason contains a word of --query, and can never be erased', {
      hint: 'Give a case number instead.',
    });
  return text;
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
