// Validates the query and the reason of an erasure, which cannot be undone.
import { usage } from '../../core/base/errors.ts';
import { testOf } from '../../core/search/evaluate.ts';
import { parseQuery, termsOf, type Query, type Term } from '../../core/search/parse.ts';
import { compilePattern, fits, readingsOf, type Literals, type Pattern } from '../../core/search/pattern.ts';

const LETTER_OR_DIGIT = /[\p{L}\p{N}]/u;
/** Matches short numbers, which a case number or a year in the reason can equal by chance. */
const SHORT_NUMBER = /^\d{1,4}$/;

/** The query to search with for all events of a tenant. */
export const WHOLE_TENANT = '';

/** Returns the query to search with. `*` selects all events of a named tenant. */
export function readSelection(text: string, hasNamedTenant: boolean): string {
  if (text === '*' && hasNamedTenant) return WHOLE_TENANT;
  if (isSelective(parseQuery(text))) return text;
  throw usage(
    'the query, or one of its alternatives, names nothing to erase and would select unrelated events',
    {
      hint: 'Check it for an empty value. To erase a whole tenant, name the tenant and use the query *.',
    },
  );
}

/**
 * Throws if the reason repeats what the query selects, because the reason is logged permanently.
 * `query` is the result of `readSelection`.
 */
export function checkReason(reason: string, query: string, tenant?: string): void {
  const hint = 'Give a case number as the reason.';
  // JavaScript callers are not type-checked.
  if (typeof reason !== 'string') throw usage('an erasure requires a reason', { hint });
  if (query === WHOLE_TENANT && tenant !== undefined && containsIdentifier(reason, [tenant]))
    throw usage('the reason contains the name of the tenant, and can never be erased', { hint });
  const parsed = parseQuery(query);
  const words = termsOf(parsed).flatMap(wordOf);
  if (words.some((word) => contains(reason, word)))
    throw usage('the reason contains a word of the query, and can never be erased', { hint });
  if (selectingTerms(parsed).some((term) => containsValue(reason, term)))
    throw usage('the reason contains a value that the query selects, and can never be erased', { hint });
}

/** The terms that select events. Negated terms are omitted, because they name what is spared. */
function selectingTerms(query: Query, isNegated = false): readonly Term[] {
  if (query.type === 'not') return selectingTerms(query.operand, !isNegated);
  if ('operands' in query) return query.operands.flatMap((operand) => selectingTerms(operand, isNegated));
  return isNegated ? [] : [query];
}

function containsValue(reason: string, term: Term): boolean {
  switch (term.type) {
    case 'equals':
    case 'contains':
      return containsIdentifier(reason, [term.value]);
    case 'pattern':
      return containsIdentifier(reason, term.literals);
    case 'label': {
      const value = term.label.slice(term.label.indexOf(':') + 1);
      return containsIdentifier(reason, [term.label]) || containsIdentifier(reason, [value]);
    }
    case 'address':
    case 'network':
      return testOf(term).accepts(reason);
    // Words have a stricter check, and a bound identifies nobody.
    case 'text':
    case 'compare':
    case 'time':
      return false;
  }
}

function containsIdentifier(reason: string, literals: Literals): boolean {
  const text = literals.join('');
  if (!LETTER_OR_DIGIT.test(text) || SHORT_NUMBER.test(text)) return false;
  return contains(reason, compilePattern(literals, 'identifier'));
}

function contains(reason: string, pattern: Pattern): boolean {
  return readingsOf(reason).some((text) => fits(pattern, text));
}

/** The text of a word or phrase, to be found anywhere. Text with a colon can parse as a field. */
export function wordOf(term: Term): readonly Pattern[] {
  if (term.type === 'text') return [compilePattern(term.literals, 'character')];
  return term.type === 'contains' ? [compilePattern([`${term.field}:${term.value}`], 'character')] : [];
}

/**
 * True if the query names something to erase. An empty phrase matches everything, which an unset
 * shell variable must not request.
 */
export function isSelective(query: Query): boolean {
  if (query.type === 'and') return query.operands.some(isSelective);
  if (query.type === 'or') return query.operands.every(isSelective);
  if (query.type === 'text') return LETTER_OR_DIGIT.test(query.literals.join(''));
  return query.type !== 'not';
}
