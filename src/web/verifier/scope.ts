// States which events a verified query file covers, and which it does not.
import { describeUncovered, type SavedLabel } from '../../core/verify/queries/label.ts';
import { describeQuery } from '../../core/verify/queries/label-run.ts';
import { describePeriod } from '../../core/verify/queries/period.ts';
import { type FileContent } from '../../core/verify/saved/file.ts';
import { type FileRequest } from '../../client/verify-file.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { formatNumber } from '../shared/format.ts';
import { formatInstant } from '../shared/time.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';

export type Fact = readonly [name: string, value: string];

export const VERSIONS_COVERED = 'Versions covered';

const instant = (time: number): string => formatInstant(time, true, true);

export function scopeOf(content: FileContent, request: FileRequest): readonly Fact[] {
  if (content.kind === 'matches')
    return [['Query, according to the file', revealControls(content.query) || 'All events']];
  if (content.kind !== 'range' && content.kind !== 'label') return [];
  const { from, to, snapshot } = content;
  const versions = from > to ? 'None' : `${formatNumber(from)} to ${formatNumber(to)}`;
  const uncovered = content.kind === 'label' ? describeUncovered(content) : undefined;
  return [
    ...(content.kind === 'label'
      ? selectionFacts(content, request)
      : [['Query', 'Every entry of the log'] as const]),
    [VERSIONS_COVERED, versions],
    ...(uncovered === undefined ? [] : [['Not covered', uncovered] as const]),
    ['Log as of', `${instant(snapshot.time)}. Later events are not covered.`],
  ];
}

function selectionFacts(
  { query, period, tenant, bounds }: SavedLabel,
  request: FileRequest,
): readonly Fact[] {
  const { interval, order, limit } = bounds;
  const { since, until, from, to } = interval;
  const range = [
    period && `dated on ${describePeriod(period)}`,
    since !== undefined && `logged at or after ${instant(since)}`,
    until !== undefined && `logged at or before ${instant(until)}`,
    from !== undefined && `from version ${formatNumber(from)}`,
    to !== undefined && `up to version ${formatNumber(to)}`,
  ].filter(Boolean);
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
  if (limit === Infinity) return facts;
  const end = order === 'asc' ? 'oldest' : 'newest';
  return [...facts, ['Limit', limit === 0 ? 'A count only' : `Only the ${end} ${formatNumber(limit)}`]];
}
