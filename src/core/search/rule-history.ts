// The label rules of one tenant over time.
import { type LabelRule } from '../protocol/label-rules/rule.ts';
import { rulesCover } from './event.ts';
import { type InclusiveRange } from '../verify/queries/range.ts';

/** A change of rules, which applies to the events after `version`. */
export interface RuleChange {
  readonly version: number;
  readonly rules: readonly LabelRule[];
}

/** The rule changes in log order, up to the snapshot. */
export type RuleHistory = readonly RuleChange[];

const NO_RULES: readonly LabelRule[] = [];

/**
 * The rule changes that apply to a tenant. A tenant inherits the default tenant's rules until it
 * has its own.
 */
export function effectiveHistory(own: RuleHistory, inherited: RuleHistory): RuleHistory {
  return [...inherited.filter(({ version }) => version < (own[0]?.version ?? Infinity)), ...own];
}

export function rulesAt(history: RuleHistory, version: number): readonly LabelRule[] {
  return history.findLast((change) => change.version < version)?.rules ?? NO_RULES;
}

/** True if the field has ever had a date rule, or the history is unknown. */
export function mayHaveDateRule(history: RuleHistory | undefined, field: string): boolean {
  const isDateRule = ({ name, type }: LabelRule) => name === field && type === 'date';
  return history?.some(({ rules }) => rules.some(isDateRule)) ?? true;
}

/**
 * The ranges of versions up to `last` whose client events lack labels that the current rules of
 * this name would give them.
 */
export function versionsWithoutRule(
  name: string,
  history: RuleHistory,
  last: number,
): readonly InclusiveRange[] {
  const current = rulesAt(history, last + 1);
  return [-1, ...history.map(({ version }) => version)]
    .map((change, i) => ({ from: change + 1, to: Math.min(last, (history[i]?.version ?? Infinity) - 1) }))
    .filter(({ from, to }) => from <= to && !rulesCover(name, rulesAt(history, from), current));
}
