// Reads the history of label rules for a command, and prints the verdict on a setting.
import { type Verdict } from '../../src/core/base/verdict.ts';
import { readSettingHistory } from '../../src/client/admin/setting-history.ts';
import { readWholeCredential } from '../../src/client/tenants.ts';
import { rulesEvent } from '../../src/core/protocol/system-events/label-rules.ts';
import { byIndex, type IndexReliance } from '../../src/core/verify/index-reliance.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect, readScope, type ConnectionFlags } from './connect.ts';
import { formatVerdict } from './print.ts';

export async function readRuleHistory(flags: ConnectionFlags, context: ProcessContext) {
  // The client has no tenant, because the rules of the default tenant are needed too.
  const { secret, tenant } = readWholeCredential(flags['api-key'], readScope(flags).tenant);
  const { client } = await connect({ ...flags, 'api-key': secret, tenant: undefined }, context);
  const { history, verdict } = await readSettingHistory(client, rulesEvent, tenant);
  return { history, verdict };
}

export function settingVerdictLines(verdict: Verdict & IndexReliance, subject: string): string[] {
  const checks = verdict.checks.filter(({ status }) => status !== 'verified');
  const headline = byIndex(subject, verdict);
  return ['', formatVerdict({ status: verdict.status, checks, notChecked: [] }, { headline })];
}
