// The values that --fields selects from a match.
import { type Match } from '../../src/core/search/verify/match.ts';
import { lacksLabels } from '../../src/core/protocol/proofs/payloads.ts';
import { CSV_TIMES } from '../../src/core/search/csv.ts';
import { shownTenant } from '../../src/core/verify/logged-event.ts';
import { SearchedEvent } from '../../src/core/search/event.ts';

/** What the log states. A payload's member of the same name is written with a leading dot. */
const ATTRIBUTES = new Map<string, (match: Match) => string | number | undefined>([
  ['version', ({ version }) => version],
  [CSV_TIMES.event, ({ eventTime }) => new Date(eventTime).toJSON()],
  [CSV_TIMES.log, ({ time }) => new Date(time).toJSON()],
  ['tenant', shownTenant],
  ['logTenantId', ({ tenantId }) => tenantId],
  ['writer', ({ writer }) => writer],
]);

/** The values of rules are already among the labels of a match. */
const NO_RULES = { rules: [], current: [], digestOf: undefined };

/** Undefined if the match has no such field. If that is unknown, the cell says why. */
export function cellsOf(match: Match, names: readonly string[]): readonly (string | number | undefined)[] {
  const { kind, time, payload, labels } = match;
  const searched = new SearchedEvent({ kind, time, payload, labels, decodedHeader: undefined }, NO_RULES);
  return names.map((name) => {
    const attribute = ATTRIBUTES.get(name);
    if (attribute) return attribute(match);
    const values = searched.values(name);
    if (values.length > 0) return values.join(', ');
    if (!payload) return `(${match.payloadStatus})`;
    return lacksLabels(match) ? '(label names missing)' : undefined;
  });
}
