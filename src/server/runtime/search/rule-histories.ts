// The changes of every tenant's label rules. The state has only the current rules, but the meaning
// of a query depends on those in force at each event and at the snapshot.
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { rulesEvent } from '../../../core/protocol/system-events/label-rules.ts';
import { DEFAULT_TENANT_ID } from '../../../core/protocol/tenant.ts';
import { effectiveHistory, type RuleHistory } from '../../../core/search/rule-history.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { type RuleHistories } from '../../storage/columns/question.ts';

/** The changes up to version `at`: of all tenants, or those that affect the one with this id. */
export type ReadRuleHistories = (at: number, tenantId?: string) => Promise<RuleHistories>;

const DEFAULT_TENANT = encodeHex(DEFAULT_TENANT_ID);

/** Reads each system event at most once, and none while the rules stay the same. */
export function createRuleHistories(state: Pick<StateReader, 'view' | 'systemEvents'>): ReadRuleHistories {
  const all = new Map<string, RuleHistory>();
  /** The first version that was not read yet. */
  let next = 0;
  let knownRules: unknown;
  let updated = Promise.resolve();

  async function update(): Promise<void> {
    const { rules } = state.view;
    if (rules === knownRules) return;
    const end = rules.values().reduce((most, { version }) => Math.max(most, version + 1), next);
    for await (const { kind, version, tenantId, payload } of end > next
      ? state.systemEvents(next, end)
      : []) {
      next = version + 1;
      if (kind !== KIND.rules) continue;
      const id = encodeHex(tenantId);
      all.set(id, [...(all.get(id) ?? []), { version, rules: rulesEvent.decode(payload)!.rules }]);
    }
    knownRules = rules;
  }

  return async (at, tenantId) => {
    await (updated = updated.then(update, update));
    const ids = tenantId === undefined ? [...all.keys()] : [DEFAULT_TENANT, tenantId];
    const upTo = (id: string) => all.get(id)?.filter(({ version }) => version <= at) ?? [];
    return new Map(ids.map((id) => [id, upTo(id)] as const).filter(([, history]) => history.length > 0));
  };
}

/** The rules of a tenant over time, including those that it has inherited. */
export function historyOf(histories: RuleHistories, tenantId: string): RuleHistory {
  return effectiveHistory(histories.get(tenantId) ?? [], histories.get(DEFAULT_TENANT) ?? []);
}
