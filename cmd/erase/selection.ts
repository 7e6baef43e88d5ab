// Validates the query of an erasure, which cannot be undone.
import { type TenantOption } from '../../src/client/session.ts';
import { parseQuery, wordsOf, type Query } from '../../src/search/parse.ts';
import { fits } from '../../src/search/pattern.ts';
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
  if (wordsOf(query).some((word) => fits(word, reason.normalize())))
    throw usage('--reason contains a word of --query, and can never be erased', {
      hint: 'Give a case number instead.',
    });
  return text;
}

/** An empty phrase matches everything, which an unset shell variable must not request. */
function isSelective(query: Query): boolean {
  if (query.type === 'and') return query.operands.some(isSelective);
  if (query.type === 'or') return query.operands.every(isSelective);
  if (query.type === 'text') return /[\p{L}\p{N}]/u.test(query.pattern.literals.join(''));
  return query.type !== 'not';
}
