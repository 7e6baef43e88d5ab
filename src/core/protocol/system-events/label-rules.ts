// Replaces a tenant's label rules. An empty list disables them, and does not inherit.
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../entry-kinds.ts';
import {
  isPointer,
  isRuleName,
  POINTER_BYTES_MAX,
  RULE_TYPES,
  RULES_MAX,
  type LabelRule,
} from '../label-rules/rule.ts';
import { invalid, readFields, readList, readOneOf, readTenant, saltedCodec, type Salted } from './codec.ts';
import { type SystemEvent } from './system-event.ts';
import { inherited, type LogView, type RuleSet } from './log-view.ts';

export const rulesEvent: SystemEvent<Salted<RuleSet>> = {
  name: 'rules',
  kind: KIND.rules,
  ...saltedCodec<RuleSet>(({ rules, tenant }) => ({
    rules: readList(rules, 'rules', RULES_MAX).map(readRule),
    tenant: readTenant(tenant),
  })),
  tenantOf: ({ tenant }) => tenant,
  apply: ({ rules, tenant }, { version, tenantId }, before) => ({
    ...before,
    rules: before.rules.with(encodeHex(tenantId), { rules, tenant, version }),
  }),
};

export function effectiveRules(view: LogView, tenantId: Uint8Array): readonly LabelRule[] {
  return inherited(view.rules, tenantId)?.rules ?? [];
}

function readRule(json: unknown): LabelRule {
  const { name, pointer, type } = readFields(json, 'a rule');
  if (!isRuleName(name))
    throw invalid('a rule name', 'must match [A-Za-z0-9._-]{1,64} and not be "qed" or "gateway"');
  if (!isPointer(pointer))
    throw invalid(`rule ${name}`, `needs a JSON Pointer of at most ${POINTER_BYTES_MAX} bytes`);
  return { name, pointer, type: readOneOf(type, 'a rule type', RULE_TYPES) };
}
