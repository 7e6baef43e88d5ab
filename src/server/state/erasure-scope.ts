// What an erasure needs to know about the events that it names. They may be evicted or damaged, so
// the proposer resolves this into the record, and applying it reads no earlier header.
import { equalBytes } from '../../core/crypto/encoding.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { HEADER_STORED_AT } from '../../core/protocol/header.ts';
import { erasureEvent, type InclusiveRange } from '../../core/protocol/system-events/erasure.ts';
import { versionsFrom } from './payloads.ts';
import { tenantIdIn } from './retention.ts';
import { type ErasureScope } from './request.ts';
import { type Entries } from '../storage/segments/entries.ts';

/** The headers that are held in memory at a time. */
const LOAD_VERSIONS = 512;

/** Ascending. Empty unless the event is a well-formed erasure. */
export function namedRanges(
  kind: number | undefined,
  payload: Uint8Array | null | undefined,
): readonly InclusiveRange[] {
  const erasure = kind === KIND.erasure && payload ? erasureEvent.decode(payload) : undefined;
  return erasure?.ranges ?? [];
}

/** The versions in `namedRanges`. */
export function namedVersions(kind: number | undefined, payload: Uint8Array | null | undefined): number[] {
  return namedRanges(kind, payload).flatMap(([first, last]) => versionsFrom(first, last - first + 1));
}

/** An erasure covers the named versions that are stored client events of its own tenant. */
export function scopeOf(
  entries: Pick<Entries, 'header' | 'kind' | 'time'>,
  named: readonly number[],
  tenantId: Uint8Array,
): ErasureScope {
  const covered = named.filter((version) => {
    const header = entries.header(version);
    const isOwn = entries.kind(version) === KIND.client && equalBytes(tenantIdIn(header), tenantId);
    return isOwn && header[HEADER_STORED_AT] === 1;
  });
  return { covered, referencedTime: named.length > 0 ? entries.time(named.at(-1)!) : 0 };
}

/** Like `scopeOf`, for versions that may be evicted. */
export async function loadScope(
  entries: Pick<Entries, 'header' | 'kind' | 'time' | 'loadHeaders'>,
  named: readonly number[],
  tenantId: Uint8Array,
): Promise<ErasureScope> {
  const parts: ErasureScope[] = [];
  for (let at = 0; at < named.length; at += LOAD_VERSIONS) {
    const versions = named.slice(at, at + LOAD_VERSIONS);
    parts.push(await entries.loadHeaders(versions, () => scopeOf(entries, versions, tenantId)));
  }
  return {
    covered: parts.flatMap(({ covered }) => covered),
    referencedTime: parts.at(-1)?.referencedTime ?? 0,
  };
}
