// Keeps the Person menu on the index in a trail whose rules have not always had `onBehalfOf.id`.
// A search for that field would read all events without the rule, and could not decide the erased
// ones. So the menu then searches for the rule's label, and the page says what that leaves out.
import { rulesCover } from '../../../core/search/event.ts';
import { fieldTerm } from '../../../core/search/print.ts';
import { rulesAt, versionsWithoutRule } from '../../../core/search/rule-history.ts';
import { Heads, ruleChains } from '../../../core/search/verify/heads.ts';
import { withRecord } from '../../../core/verify/live/recorded-session.ts';
import { type VerifierSession } from '../../../core/verify/live/session.ts';
import { type ExplorerQuery } from '../../explorer/query.ts';
import { ON_BEHALF_FIELD } from '../../shared/activity/activity.ts';
import { formatFilters, parseFilters } from './filters.ts';

/** The chain of all events of a tenant. */
const TRAIL = {};

/** True if the query has a person of the standard event, as the Person menu writes one. */
export const hasPerson = (text: string): boolean => parseFilters(text).person?.name === 'actor.id';

/** The query to run instead of `text`. Undefined if `text` itself costs no more. */
export async function narrowPerson(
  session: VerifierSession,
  { text, since }: Pick<ExplorerQuery, 'text' | 'since'>,
  signal?: AbortSignal,
): Promise<string | undefined> {
  // A restricted link reads the chain of its own label, whatever the query is.
  if (!hasPerson(text) || session.token?.label !== undefined) return undefined;
  if (!(await hasUnindexedRole(session, since, signal))) return undefined;
  const filters = parseFilters(text);
  const { value } = filters.person!;
  // The person comes first in a formatted query, so a term that the reader has typed is kept.
  return formatFilters(filters).replace(fieldTerm(ON_BEHALF_FIELD, value), () =>
    fieldTerm(undefined, `${ON_BEHALF_FIELD}:${value}`),
  );
}

/** True if the trail has events since that time whose rules had the actor, but not `onBehalfOf`. */
async function hasUnindexedRole(
  session: VerifierSession,
  since: number | undefined,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const tenant = await session.resolveTenant();
  const query = { tenant, chains: [TRAIL, ...ruleChains(tenant)], limit: 0 };
  const heads = await Heads.prove(withRecord(session), query, signal);
  const history = await heads.effectiveRules();
  const current = rulesAt(history, Infinity);
  for (const range of versionsWithoutRule(ON_BEHALF_FIELD, history, heads.first.snapshot.version)) {
    // Events without a rule for the actor are read in any case.
    if (!rulesCover('actor.id', rulesAt(history, range.from), current)) continue;
    if ((await heads.count(TRAIL, { ...range, since })) > 0) return true;
  }
  return false;
}
