// States which events a verified query file covers, and which it does not.
import { ruleNameOf } from '../../core/protocol/label-rules/derive.ts';
import { BY_INDEX } from '../../core/verify/index-reliance.ts';
import { describeSurplus, describeUncovered, type SavedLabel } from '../../core/verify/queries/label.ts';
import { describeQuery, hasTenant } from '../../core/verify/queries/label-run.ts';
import { describePeriod } from '../../core/verify/queries/period.ts';
import { type FileContent } from '../../core/verify/saved/file.ts';
import { type FileRequest } from '../../client/verify-file.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { formatCount, formatNumber } from '../shared/format.ts';
import { formatInstant } from '../shared/time.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';

export type Fact = readonly [name: string, value: string];

export const VERSIONS_COVERED = 'Versions covered';

const instant = (time: number): string => formatInstant(time, true, true);

/** The words for the fields of the standard event. */
const FIELD_WORDS = new Map([
  ['actor.id', 'actor'],
  ['targets.id', 'target'],
  ['onBehalfOf.id', 'represented person'],
]);

/**
 * The headline of an export with a proof of completeness. Whoever made the file has chosen its
 * selection, so the headline states all of that before it says that nothing is missing.
 */
export function headlineOf(
  content: Extract<FileContent, { kind: 'label' | 'range' }>,
  request: FileRequest,
  isVerified: boolean,
): string {
  const { eventCount, from, to, snapshot } = content;
  const isLabel = content.kind === 'label';
  const limits = isLabel
    ? limitsOf(content)
    : from > 0 || to < snapshot.version
      ? versionLimits(content)
      : [];
  const events = `${formatCount(eventCount, 'event')} of ${isLabel ? ownerOf(content, request) : 'the log'}`;
  const selection = revealControls([events, ...limits, `as of ${formatInstant(snapshot.time)}`].join(', '));
  if (!isVerified) return selection;
  const claim = limits.length > 0 ? 'Within that selection, no event is missing' : 'No event is missing';
  return `${selection}. ${isLabel ? `${claim}, ${BY_INDEX}` : claim}`;
}

/** A file can give its tenant any name, which only the tenant key confirms. */
function ownerOf({ tenant, query }: SavedLabel, request: FileRequest): string {
  if (!tenant) return hasTenant(query) ? 'the default tenant' : 'the log';
  return typeof request.tenant === 'object' ? JSON.stringify(tenant.name) : 'one tenant';
}

function limitsOf(content: SavedLabel): readonly string[] {
  const { query, period, rules, bounds } = content;
  function inWords(label: string): string {
    const rule = ruleNameOf(label);
    if (rule === undefined || !rules.includes(rule)) return `the label ${JSON.stringify(label)}`;
    return `the ${FIELD_WORDS.get(rule) ?? rule} ${JSON.stringify(label.slice(rule.length + 1))}`;
  }
  const clauses = period ? query.slice(0, -1) : query;
  return [
    ...clauses.map((labels, i) => `${i > 0 ? 'and ' : ''}with ${labels.map(inWords).join(' or ')}`),
    ...rangeOf(content),
    ...(bounds.limit === Infinity ? [] : [`limited to ${describeLimit(bounds)}`]),
  ];
}

function rangeOf({ period, bounds: { interval } }: SavedLabel): readonly string[] {
  const { since, until } = interval;
  return [
    ...(period ? [`dated on ${describePeriod(period)}`] : []),
    ...(since === undefined ? [] : [`logged at or after ${instant(since)}`]),
    ...(until === undefined ? [] : [`logged at or before ${instant(until)}`]),
    ...versionLimits(interval),
  ];
}

const versionLimits = ({ from, to }: SavedLabel['bounds']['interval']): readonly string[] => [
  ...(from === undefined ? [] : [`from version ${formatNumber(from)}`]),
  ...(to === undefined ? [] : [`up to version ${formatNumber(to)}`]),
];

const describeLimit = ({ order, limit }: SavedLabel['bounds']): string =>
  `the ${order === 'asc' ? 'oldest' : 'newest'} ${formatNumber(limit)}`;

export function scopeOf(content: FileContent, request: FileRequest): readonly Fact[] {
  if (content.kind === 'matches')
    return [['Query, according to the file', revealControls(content.query) || 'All events']];
  if (content.kind !== 'range' && content.kind !== 'label') return [];
  const { from, to, snapshot } = content;
  const versions = from > to ? 'None' : `${formatNumber(from)} to ${formatNumber(to)}`;
  const uncovered = content.kind === 'label' ? describeUncovered(content) : undefined;
  const surplus = content.kind === 'label' ? describeSurplus(content) : undefined;
  return [
    ...(content.kind === 'label'
      ? selectionFacts(content, request)
      : [['Query', 'Every entry of the log'] as const]),
    ...(surplus === undefined ? [] : [['Counted', surplus] as const]),
    [VERSIONS_COVERED, versions],
    ...(uncovered === undefined ? [] : [['Not covered', uncovered] as const]),
    ['Log as of', `${instant(snapshot.time)}. Later events are not covered.`],
  ];
}

function selectionFacts(content: SavedLabel, request: FileRequest): readonly Fact[] {
  const { query, tenant, bounds } = content;
  const range = rangeOf(content);
  const name = JSON.stringify(tenant?.name);
  const facts: Fact[] = [
    ['Query', query.length === 0 ? 'All client events of the tenant' : describeQuery(query)],
    [
      'Tenant',
      !tenant
        ? 'The default tenant'
        : typeof request.tenant === 'object'
          ? `${name}, confirmed by your tenant key`
          : `${name}, with ID ${encodeHex(tenant.id)}. Only the tenant key confirms that name.`,
    ],
    ['Range', range.length === 0 ? 'All time' : `Only events ${range.join(' and ')}`],
  ];
  if (bounds.limit === Infinity) return facts;
  return [...facts, ['Limit', bounds.limit === 0 ? 'A count only' : `Only ${describeLimit(bounds)}`]];
}
