// An erasure releases the log from serving payloads of one tenant. Entries and headers remain.
import { assert } from '../../base/errors.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { KIND } from '../entry-kinds.ts';
import { invalid, readList, readNumber, readString, saltedCodec, type Salted } from './codec.ts';
import { effectivePolicy, holdOn, minimumAgeAt } from './retention.ts';
import { type EventContext, type SystemEvent } from './system-event.ts';

const REASON_BYTES_MAX = 1_024;
export const ERASURE_RANGES_MAX = 1_000;
export const ERASURE_VERSIONS_MAX = 10_000;

export type InclusiveRange = readonly [first: number, last: number];

export interface Erasure {
  /**
   * The versions to erase, ascending and disjoint. Events of other tenants and kinds are ignored.
   */
  readonly ranges: readonly InclusiveRange[];
  /** Why the events are erased. Stored in the log permanently. */
  readonly reason: string;
}

export type LoggedErasure = Erasure & Pick<EventContext, 'version' | 'time' | 'tenantId'>;

export const erasureEvent: SystemEvent<Salted<Erasure>> = {
  name: 'erasure',
  kind: KIND.erasure,
  ...saltedCodec<Erasure>(({ ranges, reason }) => ({
    ranges: readRanges(ranges),
    reason: readString(reason, 'the reason', REASON_BYTES_MAX),
  })),
  // Times never decrease, so the highest version is the youngest event, and decides the minimum
  // age.
  references: highestVersion,
  validate(erasure, { version, time, tenantId, referencedTime }, before) {
    const highest = highestVersion(erasure);
    if (highest >= version) return `names version ${highest}, which is not in the log yet`;
    const hold = holdOn(before, tenantId);
    if (hold) return `violates the legal hold of version ${hold.version}`;
    const minimum = minimumAgeAt(effectivePolicy(before, tenantId), time);
    if (minimum === 0) return undefined;
    assert(referencedTime !== undefined, `the time of version ${highest} is required`);
    if (time - referencedTime >= minimum) return undefined;
    // The sum can exceed the range of Date.
    const until = new Date(Math.min(referencedTime + minimum, 8.64e15)).toISOString();
    return `names version ${highest}, which has not reached the minimum age, and will at ${until}`;
  },
};

/** True if the erasure applies to this event. */
export function erasureCovers(
  erasure: Pick<LoggedErasure, 'version' | 'tenantId' | 'ranges'>,
  {
    version,
    kind,
    tenantId,
  }: { readonly version: number; readonly kind: number; readonly tenantId: Uint8Array },
): boolean {
  if (kind !== KIND.client || version >= erasure.version || !equalBytes(tenantId, erasure.tenantId))
    return false;
  return erasure.ranges.some(([first, last]) => first <= version && version <= last);
}

export function countVersions(ranges: readonly InclusiveRange[]): number {
  return ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

function highestVersion({ ranges }: Erasure): number {
  return ranges.at(-1)![1];
}

function readRanges(json: unknown): readonly InclusiveRange[] {
  const ranges = readList(json, 'ranges', ERASURE_RANGES_MAX).map((item): InclusiveRange => {
    const [first, last] = readList(item, 'a range', 2);
    return [readNumber(first, 'a version'), readNumber(last, 'a version')];
  });
  if (ranges.some(([first, last], i) => first > last || first <= (ranges[i - 1]?.[1] ?? -1)))
    throw invalid('ranges', 'must be ascending and disjoint');
  const count = countVersions(ranges);
  if (count === 0 || count > ERASURE_VERSIONS_MAX)
    throw invalid('an erasure', `must name 1 to ${ERASURE_VERSIONS_MAX} versions`);
  return ranges;
}
