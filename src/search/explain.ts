// Advice on empty results and long scans. Across tenants, there is no single rule history.
import { isPathOnly } from './event.ts';
import { termsOf, type Term } from './parse.ts';
import { indexedTerms, type PlanRequest } from './plan.ts';
import { fieldTerm } from './print.ts';
import { type RuleHistory } from './rule-history.ts';
import { isByEventTime } from './time.ts';

export function explainEmpty({ query }: PlanRequest, history: RuleHistory | undefined): readonly string[] {
  const terms = termsOf(query);
  const fields = new Set(terms.flatMap((term) => ('field' in term ? term.field : [])));
  const hints = [
    ...new Set(terms.flatMap((term) => likelyMistake(term) ?? [])),
    ...[...fields].map((field) => describeField(field, history)),
  ];
  const exact = terms.find((term) => term.type === 'equals');
  if (exact) {
    const { field, value } = exact;
    const wildcard = /^[\w.@/-]+$/.test(field + value) ? `${field}:*${value}*` : 'a wildcard';
    const text = JSON.stringify(`${field}:${value}`);
    hints.push(
      `${fieldTerm(field, value)} needs the exact value. Try ${wildcard} for a part in any case, or ${text} for text.`,
    );
  }
  return hints;
}

/** True if a rule that the verifier does not know could turn a match into a miss. */
export function dependsOnRules(request: PlanRequest): boolean {
  return (
    isByEventTime(request) ||
    termsOf(request.query).some((term) => 'field' in term && !isPathOnly(term.field))
  );
}

/** Rows show `tenant=` and `writer=`, which are in neither the labels nor the payload. */
function likelyMistake(term: Term): string | undefined {
  const field = 'field' in term ? term.field : undefined;
  if (field === 'tenant')
    return 'The tenant of an event is not a field. Select it as the scope, as with --tenant.';
  if (field === 'writer')
    return 'The writer of an event is not a field. Filter a CSV export by its column "writer".';
  return undefined;
}

function describeField(field: string, history: RuleHistory | undefined): string {
  const start = `${JSON.stringify(field)} was read as`;
  if (field.startsWith('.')) return `${start} a path.`;
  if (!history)
    return `${start} a label, and as each tenant's rule or else a path. Use .${field} for only the path.`;
  const pointers = pointersOf(field, history);
  if (pointers.length === 0) return `${start} a label and as a path, because no rule has that name.`;
  return `${start} a label and by its rule: ${pointers.join(', ')}. Use .${field} for the path.`;
}

function pointersOf(field: string, history: RuleHistory): readonly string[] {
  const named = history.flatMap(({ rules }) => rules).filter(({ name }) => name === field);
  return [...new Set(named.map(({ pointer }) => JSON.stringify(pointer)))];
}

/** Each completes "To read fewer events,". */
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
    ...(given ? [`search for label:${JSON.stringify(given.label)} if writers give that label`] : []),
  ];
}
