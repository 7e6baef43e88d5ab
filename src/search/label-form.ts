// The label query that a search may equal, so that its export can prove completeness.
import { kindOfChainName } from '../protocol/entry-kinds.ts';
import { CHAINS_MAX, type Interval } from '../protocol/proofs/chain-query.ts';
import { type Clauses } from '../verify/queries/label-run.ts';
import { hasDateRule } from './event.ts';
import { type Query } from './parse.ts';
import { indexedTerms, labelClauses, type PlanRequest } from './plan.ts';
import { rulesAt, type RuleHistory } from './rule-history.ts';
import { dateLabels, isByEventTime, isWholeDays } from './time.ts';

export interface LabelForm {
  readonly clauses: Clauses;
  /** Its times are log times. */
  readonly bounds: Interval;
}

/** The rules without which the labels of a query's terms say nothing about its matches. */
export function rulesOf(query: Query): readonly string[] {
  return [...new Set(indexedTerms(query).flatMap(({ name }) => name ?? []))];
}

/**
 * Only a candidate, whose result must be compared with the search: an event can predate a rule, be
 * text, state no time, state several, or state one after its log time.
 */
export function labelForm(request: PlanRequest, history: RuleHistory): LabelForm | undefined {
  const { query, bounds } = request;
  const rules = rulesAt(history, Infinity);
  const terms = labelClauses(query);
  if (!terms || !rulesOf(query).every((name) => rules.some((rule) => rule.name === name))) return undefined;
  let form: LabelForm = { clauses: terms, bounds };
  if (isByEventTime(request)) {
    const dates = hasDateRule(rules) && isWholeDays(request) && dateLabels(request);
    if (!dates) return undefined;
    form = { clauses: [...terms, dates], bounds: { from: bounds.from, to: bounds.to } };
  }
  const labels = form.clauses.flat();
  const isReadable = labels.length <= CHAINS_MAX && labels.every((one) => kindOfChainName(one) === undefined);
  return isReadable ? form : undefined;
}
