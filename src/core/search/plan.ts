// Chooses the chains that a search reads. It skips only events that evaluate to false.
import { kindOfChainName } from '../protocol/entry-kinds.ts';
import { gapLabels } from '../protocol/label-rules/derive.ts';
import { isRuleName, type LabelRule } from '../protocol/label-rules/rule.ts';
import { CHAINS_MAX, type ChainSelector, type Interval } from '../protocol/proofs/chain-query.ts';
import { DATE_RULE, hasDateRule, isPathOnly, rulesCover } from './event.ts';
import { type Query, termsOf } from './parse.ts';
import { rulesAt, type RuleHistory } from './rule-history.ts';
import { dateLabels, isByEventTime } from './time.ts';

export interface PlanRequest {
  readonly query: Query;
  readonly bounds: Interval;
  /** The time that `since` and `until` refer to. */
  readonly time: 'event' | 'log';
}

/** The facts about one tenant that are proven in the snapshot. */
export interface Index {
  readonly history: RuleHistory;
  /** The version of the snapshot. */
  readonly last: number;
  /** The chain of all client events in the scope. */
  readonly scope: ChainSelector;
  /** The chains of the system events in the scope. */
  readonly system: Chains;
  /** The number of events in a chain. Undefined if it cannot be read. */
  readonly length: (chain: ChainSelector) => number | undefined;
}

type Chains = readonly ChainSelector[];
type Clauses = readonly (readonly string[])[];

export interface Step {
  /** The part of the log that the step covers. The interval's times are log times. */
  readonly interval: Interval & { readonly from: number; readonly to: number };
  /** The chains whose union is read. */
  readonly chains: Chains;
  /** True if the plan's clauses select exactly the matches here, and no event is unknown. */
  readonly isExact: boolean;
  /**
   * True if no label narrows this step, so that it reads every event of the scope in its interval.
   */
  readonly isScan: boolean;
}

export interface Plan {
  /** The parts of the search: disjoint, and in log order. */
  readonly steps: readonly Step[];
  /** The query as an AND of ORs of labels, if it has that form. */
  readonly clauses: Clauses | undefined;
}

/** A range of versions with the same rules in force. */
interface Period extends Index {
  readonly rules: readonly LabelRule[];
  readonly current: readonly LabelRule[];
}

export function plan(request: PlanRequest, index: Index): Plan {
  const { bounds } = request;
  const { history, last, system } = index;
  const steps: Step[] = [];
  for (let i = 0; i <= history.length; i++) {
    // The version of a rule change has no client event.
    const end = i === history.length ? last : history[i]!.version - (system.length > 0 ? 0 : 1);
    const from = Math.max(bounds.from ?? 0, (history[i - 1]?.version ?? -1) + 1);
    const to = Math.min(bounds.to ?? last, end);
    if (from > to) continue;
    const period = { ...index, rules: rulesAt(history, from), current: rulesAt(history, Infinity) };
    for (const step of planPeriod(request, period, { ...bounds, from, to })) appendStep(steps, step);
  }
  return { steps, clauses: readableClauses(request.query, index) };
}

function planPeriod(request: PlanRequest, period: Period, interval: Step['interval']): readonly Step[] {
  const { query } = request;
  const { until } = interval;
  const labelled = cheapest([chainsOf(query, period)], period);
  const client = cheapest([labelled, [period.scope]], period)!;
  const step = (chains: Chains, times: Interval, isExact = false): Step => ({
    interval: { ...interval, ...times, from: interval.from, to: interval.to },
    chains: [...chains, ...period.system].filter((chain) => period.length(chain) !== 0),
    isExact,
    isScan: !labelled && chains === client,
  });
  if (!isByEventTime(request)) return [step(client, {}, isDecidedByLabels(query, period))];
  // Event time is never after log time, so `since` applies to both.
  if (until === undefined) return [step(client, {})];
  // Without a date rule, any later event may state a time in the range.
  const dates = hasDateRule(period.rules) ? dateLabels(request) : undefined;
  const late = cheapest([client, dates && fieldChains(DATE_RULE, dates, period)], period)!;
  if (late === client) return [step(client, { until: undefined })];
  return [step(client, {}), step(late, { since: until + 1, until: undefined })];
}

/**
 * Adds a step, or extends the last one if the two differ only in their versions, which saves
 * requests.
 */
function appendStep(steps: Step[], step: Step): void {
  const keyOf = ({ interval, ...rest }: Step) => JSON.stringify([interval.since, interval.until, rest]);
  const previous = steps.at(-1);
  if (!previous || keyOf(previous) !== keyOf(step)) steps.push(step);
  else steps[steps.length - 1] = { ...step, interval: { ...step.interval, from: previous.interval.from } };
}

/** Chains that hold every event for which the query is not false. Undefined means a scan. */
function chainsOf(query: Query, period: Period): Chains | undefined {
  if (query.type === 'and' || query.type === 'or') {
    const operands = query.operands.map((operand) => chainsOf(operand, period));
    return query.type === 'and' ? cheapest(operands, period) : union(operands);
  }
  const term = indexedTerm(query);
  if (term?.name === undefined) return term && [{ label: term.label }];
  return isExactTerm(term, period) ? fieldChains(term.name, [term.label], period) : undefined;
}

function isExactTerm({ name, needsRule }: IndexedTerm, { current }: Period): boolean {
  return !needsRule || current.some((rule) => rule.name === name);
}

function fieldChains(name: string, labels: readonly string[], period: Period): Chains | undefined {
  if (!rulesCover(name, period.rules, period.current)) return undefined;
  return [...labels, ...gapLabels(name)].map((label) => ({ label }));
}

function union(operands: readonly (Chains | undefined)[]): Chains | undefined {
  if (operands.includes(undefined)) return undefined;
  const labels = operands.flatMap((chains) => chains ?? []).map(({ label }) => label);
  return [...new Set(labels)].map((label) => ({ label }));
}

/** The first of the cheapest options that can be read. */
function cheapest(options: readonly (Chains | undefined)[], { length }: Index): Chains | undefined {
  const costs = options.map(
    (chains) => chains?.reduce((sum, chain) => sum + (length(chain) ?? Infinity), 0) ?? Infinity,
  );
  const least = Math.min(...costs);
  return least === Infinity ? undefined : options[costs.indexOf(least)];
}

function isDecidedByLabels(query: Query, period: Period): boolean {
  return indexedTerms(query).every(
    (term) =>
      term.name === undefined ||
      (isExactTerm(term, period) &&
        fieldChains(term.name, [], period)?.every((gap) => period.length(gap) === 0)),
  );
}

/** The query's label clauses, if `findByLabel` accepts them and would search the same scope. */
function readableClauses(query: Query, { scope, system, length }: Index): Clauses | undefined {
  const clauses = labelClauses(query);
  const labels = clauses?.flat() ?? [];
  if (!clauses || labels.length > CHAINS_MAX || labels.some((label) => length({ label }) === undefined))
    return undefined;
  const kinds = labels.flatMap((label) => kindOfChainName(label) ?? []);
  if (kinds.length > 0 || system.length > 0)
    return labels.length === 1 && system.some(({ kind }) => kind === kinds[0]) ? clauses : undefined;
  return scope.label === undefined ? clauses : [[scope.label]];
}

interface IndexedTerm {
  readonly label: string;
  /**
   * The field's name, for a field term. The label decides such a term only for events whose rules
   * cover the field.
   */
  readonly name?: string;
  /** True for `name:text`, which is exact only with a rule of that name at the snapshot. */
  readonly needsRule?: boolean;
}

function indexedTerm(query: Query): IndexedTerm | undefined {
  if (query.type === 'label') return { label: query.label };
  if (!('value' in query) || isPathOnly(query.field) || !isRuleName(query.field)) return undefined;
  return { label: `${query.field}:${query.value}`, name: query.field, needsRule: query.type === 'contains' };
}

/** The terms outside NOT that have a chain. */
export function indexedTerms(query: Query): readonly IndexedTerm[] {
  if (query.type === 'and' || query.type === 'or') return query.operands.flatMap(indexedTerms);
  const term = indexedTerm(query);
  return term ? [term] : [];
}

/**
 * The label query that has the same result as `query`, provided that the current rules cover its
 * fields in all events.
 */
export function labelClauses(query: Query): Clauses | undefined {
  if (query.type !== 'and' && query.type !== 'or') {
    const term = indexedTerm(query);
    return term && [[term.label]];
  }
  const operands = query.operands.map(labelClauses);
  if (!operands.every((clauses) => clauses !== undefined)) return undefined;
  if (query.type === 'and') return operands.flat();
  return operands.every(({ length }) => length === 1) ? [operands.flat(2)] : undefined;
}

/** The labels that every match carries, if the rules cover its fields. */
export function requiredLabels(query: Query): readonly string[] {
  if (query.type === 'and') return [...new Set(query.operands.flatMap(requiredLabels))];
  return query.type === 'or' ? [] : indexedTerms(query).map(({ label }) => label);
}

/** The labels whose chains a plan may use, the most useful first. */
export function usefulLabels(request: PlanRequest): readonly string[] {
  const dates = dateLabels(request);
  return indexedTerms(request.query)
    .flatMap(({ name, label }) => (name === undefined ? [label] : [label, ...gapLabels(name)]))
    .concat(dates ? [...gapLabels(DATE_RULE), ...dates] : []);
}

/** True if a rule that the verifier does not know could turn a match into a miss. */
export function dependsOnRules(request: PlanRequest): boolean {
  return (
    isByEventTime(request) ||
    termsOf(request.query).some((term) => 'field' in term && !isPathOnly(term.field))
  );
}
