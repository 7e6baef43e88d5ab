// Describes the rules that a search relies on, and gives advice on long scans. A search across
// tenants has no single rule history.
import { aliasOf } from './event.ts';
import { termsOf, type Query } from './parse.ts';
import { indexedTerms, type PlanRequest } from './plan.ts';
import { quoteValue } from './print.ts';
import { rulesAt, type RuleHistory } from './rule-history.ts';

/**
 * Describes each rule that gives a field of the query its values, as in `action = /eventName,
 * exact`.
 */
export function describeRules(query: Query, history: RuleHistory): readonly string[] {
  return termsOf(query).flatMap((term) => {
    if (!('field' in term)) return [];
    const field = aliasOf(term.field) ?? term.field;
    const isInForce = rulesAt(history, Infinity).some(({ name }) => name === field);
    const exact = term.type === 'equals' || (term.type === 'contains' && isInForce) ? ', exact' : '';
    const pointers = pointersOf(field, history);
    return pointers.length > 0 ? `${field} = ${pointers.join(' or ')}${exact}` : [];
  });
}

function pointersOf(field: string, history: RuleHistory): readonly string[] {
  const named = history.flatMap(({ rules }) => rules).filter(({ name }) => name === field);
  return [...new Set(named.map(({ pointer }) => pointer))];
}

/** Advice for a faster search. Each string completes the sentence "To read fewer events,". */
export function fasterForms(
  { query, bounds }: PlanRequest,
  history: RuleHistory | undefined,
): readonly string[] {
  const given =
    history &&
    indexedTerms(query).find(({ name }) => name !== undefined && pointersOf(name, history).length === 0);
  return [
    ...(history ? [] : ['select a tenant']),
    ...(bounds.since === undefined ? ['set a start time with "since"'] : []),
    ...(given ? [`search for label:${quoteValue(given.label)} if writers give that label`] : []),
  ];
}
