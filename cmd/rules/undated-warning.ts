// Warns of a date rule that does not fit the events of the log. Later events like them would lose
// their event time, because under a date rule no other member counts.
import { QedError } from '../../src/core/base/errors.ts';
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { type LabelRule } from '../../src/core/protocol/label-rules/rule.ts';
import { decodePayload, parseDocument } from '../../src/core/search/document.ts';
import { hasDateRule } from '../../src/core/search/event.ts';
import { UndatedCounter } from '../../src/core/search/undated.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect, type ConnectionFlags } from '../client/connect.ts';
import { counted } from '../client/print-events.ts';
import { dateRuleCommand } from './date-advice.ts';

const RECENT_EVENTS = 1_000;

/** The rules are logged already, so only a failed verification is an error here. */
export async function warnOfUndated(
  rules: readonly LabelRule[],
  unaffectedTenants: readonly string[],
  flags: ConnectionFlags,
  context: ProcessContext,
): Promise<void> {
  if (!hasDateRule(rules)) return;
  const counter = new UndatedCounter(context.now());
  try {
    const { client } = await connect({ ...flags, forget: false }, context);
    const options = { ...tenantOrAll(client.tenant), limit: RECENT_EVENTS, notes: false };
    for await (const { payload, tenant = '' } of client.search('', options))
      // Rules do not affect the time of text.
      if (payload && !unaffectedTenants.includes(tenant) && parseDocument(decodePayload(payload)).length > 0)
        counter.add(payload);
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'verification') throw error;
    context.err(`qed: warning: cannot compare the date rule with recent events: ${error.message}`);
    return;
  }
  const { count, total, pointer } = counter.result(rules);
  if (count === 0) return;
  const remedy = pointer === undefined ? '' : ` To date them:\n${dateRuleCommand(rules, pointer, flags)}`;
  context.err(
    `qed: warning: the date rule finds no time in ${count} of ${counted(total, 'recent JSON event')}. ` +
      `Searches will place new events like them at the time when they are logged.${remedy}`,
  );
}
