// Decides whether the chain of one label is the whole history of its object. A rule leaves an event
// without that label if the event has too many values, is not JSON, or precedes the rule. Other
// searches read such events too, but a token for one label may only learn that there are none.
import { hasCode } from '../../base/errors.ts';
import { gapLabels, ruleNameOf } from '../../protocol/label-rules/derive.ts';
import { type Check } from '../../verify/checks.ts';
import { versionsWithoutRule } from '../rule-history.ts';
import { Heads } from './heads.ts';
import { type Owner, type ProvenScope, type SearchSession } from './source.ts';

/** Checks that the label's chain has no gaps. `last` is the version of the search's snapshot. */
export async function checkLabelGaps(
  session: SearchSession,
  label: string | undefined,
  { tenant, history }: Owner,
  last: number,
  signal: AbortSignal | undefined,
): Promise<Pick<ProvenScope, 'checks' | 'caveats'>> {
  const name = ruleNameOf(label ?? '');
  // Without a rule, only writers give the label, and its chain has all such events.
  if (name === undefined || !history.some(({ rules }) => rules.some((rule) => rule.name === name)))
    return { checks: [] };
  const hasOlder = versionsWithoutRule(name, history, last).length > 0;
  const chains = gapLabels(name).map((gap) => ({ label: gap }));
  try {
    // Chains only grow, so an absence in a later snapshot also holds in the search's snapshot.
    const heads = await Heads.prove(session, { tenant, chains, limit: 0 }, signal);
    if (chains.some((chain) => heads.length(chain) !== 0)) return { checks: [mayBeMissing(name, hasOlder)] };
  } catch (error) {
    if (!hasCode(error, 'forbidden')) throw error;
    return { checks: [mayBeMissing(name, hasOlder)] };
  }
  // An honest node refuses if the tenant has events from before the rule, but nothing proves that
  // it has none.
  return { checks: [], caveats: hasOlder ? [{ code: 'events-before-rule', rule: name }] : [] };
}

function mayBeMissing(name: string, hasOlder: boolean): Check {
  const older = hasOlder ? `, or events from before the current rule ${JSON.stringify(name)}` : '';
  return {
    name: 'completeness',
    status: 'partial',
    message: `events may be missing, such as bulk actions${older}; the full audit trail has them`,
  };
}
