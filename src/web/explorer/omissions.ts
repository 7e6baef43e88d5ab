// Compares a complete search with the quick result before it. A node that reports a range as
// searched claims that it has returned every match there, so one more match is a failed
// verification. The log can change between the two searches, which must not raise a false alarm.
import { QedError } from '../../base/errors.ts';
import { type Match, type SearchStatus } from '../../client/search/api.ts';

/** The matches of a quick search, and the versions among which it reports no others. */
export interface Claim {
  /** Above the start of the log if the search stopped early, for example at its limit. */
  readonly from: number;
  /** Later events were appended after the quick search. */
  readonly to: number;
  readonly versions: ReadonlySet<number>;
}

/** The node expires payloads by its own clock. */
const CLOCK_SKEW_MS = 3_600_000;

/** True if the event is as it was during the quick search, and that should have returned it. */
export function isOmitted(
  { from, to, versions }: Claim,
  { version, payload, expiresAt = 0 }: Pick<Match, 'version' | 'payload' | 'expiresAt'>,
  now: number,
): boolean {
  if (version < from || version > to || versions.has(version)) return false;
  // Losing a payload changes the event's time. One node may serve what another has expired.
  const mayHaveExpired = expiresAt > 0 && expiresAt <= now + CLOCK_SKEW_MS;
  return payload === 'not-stored' || (payload === 'present' && !mayHaveExpired);
}

/** New label rules can change what a field means in older events, and so void the claim. */
export function rejectOmission(
  claim: Claim,
  version: number,
  { rulesChangedAt = -1 }: Pick<SearchStatus, 'rulesChangedAt'>,
): void {
  if (rulesChangedAt > claim.to) return;
  throw new QedError(
    'query-mismatch',
    `the node omitted version ${version} from its quick result, although the complete search proves that it matches`,
    { hint: 'The node may be hiding events. Include this version in your report.' },
  );
}
