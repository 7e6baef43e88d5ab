// Finds the label rules that apply to rows. Columns hold nothing that depends on rules, so a query
// divides the rows by their rules, and looks up each rule's pointer among the columns.
import { TENANT_ID_BYTES } from '../../../core/protocol/tenant.ts';
import { type EventContext } from '../../../core/search/event.ts';
import { effectiveHistory, rulesAt, type RuleHistory } from '../../../core/search/rule-history.ts';
import { type Group } from './group.ts';
import { type RuleHistories } from './question.ts';
import { type RowSet } from './row-set.ts';
import { TENANT } from './schema.ts';

/** The rules at an event's version, and those at the snapshot. */
export type RuleContext = Pick<EventContext, 'rules' | 'current'>;

export interface RuledRows extends RuleContext {
  readonly rows: RowSet;
}

export const NO_RULES: RuleContext = { rules: [], current: [] };
export const DEFAULT_TENANT = '00'.repeat(TENANT_ID_BYTES);

export function historyOf(histories: RuleHistories, tenantId: string): RuleHistory {
  const inherited = histories.get(DEFAULT_TENANT) ?? [];
  const own = histories.get(tenantId);
  return own ? effectiveHistory(own, inherited) : inherited;
}

/** Divides all rows of a group into sets that have the same rules of this name. */
export function divideByRules(group: Group, histories: RuleHistories, name: string): RuledRows[] {
  const hasName = (history: RuleHistory) =>
    history.some(({ rules }) => rules.some((rule) => rule.name === name));
  if (![...histories.values()].some(hasName)) return [{ ...NO_RULES, rows: group.all }];

  // Usually all tenants have the same periods, and their column is not read.
  const isInherited = histories.size === 1 && histories.has(DEFAULT_TENANT);
  const tenants = isInherited ? [DEFAULT_TENANT] : group.column(TENANT).values();
  const classes = new Map<string, { periods: Period[]; tenants: Set<string> }>();
  for (const tenant of tenants) {
    const periods = periodsOf(group, historyOf(histories, tenant), name);
    const key = JSON.stringify(periods);
    if (!classes.has(key)) classes.set(key, { periods, tenants: new Set() });
    classes.get(key)!.tenants.add(tenant);
  }

  const divided = new Map<string, RuledRows>();
  for (const { periods, tenants: members } of classes.values()) {
    const accepts = (tenant: string) => members.has(tenant);
    const owned = classes.size === 1 ? group.all : group.rowsWhere([TENANT], { accepts }, group.all);
    for (const { first, end, context } of periods) {
      const key = JSON.stringify(context);
      const rows = owned.and(group.rowsBetween(first, end));
      divided.set(key, { ...context, rows: divided.get(key)?.rows.or(rows) ?? rows });
    }
  }
  return [...divided.values()];
}

/** A range of versions without a change of rules. */
interface Period {
  readonly first: number;
  readonly end: number;
  readonly context: RuleContext;
}

function periodsOf({ header }: Group, history: RuleHistory, name: string): Period[] {
  const namedAt = (version: number) => rulesAt(history, version).filter((rule) => rule.name === name);
  const changes = history
    .map(({ version }) => version + 1)
    .filter((at) => at > header.first && at < header.end);
  return [header.first, ...changes].map((first, i) => ({
    first,
    end: changes[i] ?? header.end,
    context: { rules: namedAt(first), current: namedAt(Infinity) },
  }));
}
