// Finds the label query that may have the same result as a search, so that an export of the search
// can prove completeness.
import { kindOfChainName } from '../protocol/entry-kinds.ts';
import { CHAINS_MAX, type Interval } from '../protocol/proofs/chain-query.ts';
import { describeRules } from '../verify/queries/label.ts';
import { type Clauses } from '../verify/queries/label-run.ts';
import { DATE_RULE, hasDateRule, rulesCover, type EventData } from './event.ts';
import { type Query } from './parse.ts';
import { indexedTerms, labelClauses, type PlanRequest } from './plan.ts';
import { rulesAt, type RuleHistory } from './rule-history.ts';
import { dateLabels, isByEventTime, isWholeDays } from './time.ts';

export interface LabelForm {
  readonly clauses: Clauses;
  /** The interval of the label query. Its times are log times. */
  readonly bounds: Interval;
}

/** The names of the rules that must be in force for labels to decide the query's terms. */
export function rulesOf(query: Query): readonly string[] {
  return [...new Set(indexedTerms(query).flatMap(({ name }) => name ?? []))];
}

/**
 * The label query for a search, if it has one. It is only a candidate, whose result must be
 * compared with the search: an event can predate a rule, be text, state no time, state several, or
 * state one after its log time.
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

/** An event on which a search and its label form disagree. */
export interface Difference {
  /**
   * The kind of difference: a match without the labels, an event that could not be searched, or a
   * labelled non-match.
   */
  readonly kind: 'match' | 'unknown' | 'labelled';
  readonly event: Pick<EventData, 'labels'> & { readonly version: number };
}

/** How to get an export with a proof of completeness. */
export interface ExportAdvice {
  readonly hint: string;
  /** True if dropping the time range suffices. Otherwise the query must go too. */
  readonly keepsQuery: boolean;
}

/** Names the cause of a difference, and suggests a wider export that the cause does not affect. */
export function explainDifference(
  { kind, event }: Difference,
  request: PlanRequest,
  history: RuleHistory,
): ExportAdvice {
  const isDated = isByEventTime(request);
  const hasTerms =
    kind === 'labelled' ||
    labelClauses(request.query)?.every((clause) => clause.some((label) => event.labels?.includes(label)));
  const isDateOnly = isDated && hasTerms === true;
  const then = rulesAt(history, event.version);
  const now = rulesAt(history, Infinity);
  const names = new Set([...rulesOf(request.query), ...(isDated ? [DATE_RULE] : [])]);
  const late = [...names].filter((name) => !rulesCover(name, then, now));
  let cause = `matches, but has a ${isDateOnly ? 'time' : 'value'} that the rules could not index`;
  if (late.length > 0) cause = `matches, but was logged before ${describeRules(late)} took effect`;
  if (kind === 'unknown') cause = 'may match, but could not be searched';
  if (kind === 'labelled') cause = 'has the labels of this search, but is not among its matches';
  // Do not suggest the same days by log time, which would select other events.
  const remedy = isDateOnly
    ? 'the same query without a time range'
    : 'all events of the tenant: an empty query without a time range';
  return {
    hint: `Version ${event.version} ${cause}. For a complete export, save ${remedy}.`,
    keepsQuery: isDateOnly,
  };
}
