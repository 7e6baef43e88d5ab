// The command that adds a date rule. It repeats the rules in force, so that they are kept.
import { shellQuote } from '../../src/core/crypto/private-key.ts';
import { type LabelRule } from '../../src/core/protocol/label-rules/rule.ts';
import { DATE_RULE } from '../../src/core/search/event.ts';
import { advisedCommand } from '../cli/advised-command.ts';
import { connectionOptions, tenantOptions, type ConnectionFlags } from '../client/connect.ts';

export function dateRuleCommand(
  rules: readonly LabelRule[],
  pointer: string,
  flags: ConnectionFlags,
): string {
  const words = [...rules, { name: DATE_RULE, pointer, type: 'date' }].map(
    (rule) => `${rule.type === 'date' ? '--date ' : ''}${shellQuote(`${rule.name}=${rule.pointer}`)}`,
  );
  return advisedCommand(
    ['rules set', ...words],
    { tenant: tenantOptions.tenant, ...connectionOptions },
    flags,
  );
}
