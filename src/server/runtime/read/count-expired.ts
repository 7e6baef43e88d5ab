// Counts, for each tenant, the stored events that expiry would delete. One call covers a bounded
// part of the log. It skips the segments that have nothing to expire, judges the other events by
// their headers, and reads one payload of each tenant, for the tenant's name.
import { type Pause } from '../../../core/base/clock.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { retentionAt, tenantIdIn } from '../../state/retention.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { unlessLost } from '../../storage/sealed/gaps.ts';

export interface ExpiredCount {
  /** Null for the default tenant. */
  readonly tenant: string | null;
  readonly events: number;
}

export interface ExpiredPage {
  readonly tenants: readonly ExpiredCount[];
  /** The version at which the next page starts, or null at the end of the log. */
  readonly next: number | null;
}

interface CountOptions {
  readonly from: number;
  /** The time by which the events have expired. */
  readonly time: number;
  readonly pause: Pause;
}

type Source = Pick<StateReader, 'balloon' | 'entries' | 'payloads' | 'sealed' | 'view'>;

/** The limits of one page. A step is a bundle of versions, or a skipped segment. */
export const PAGE_STEPS_MAX = 256;
const PAGE_MS_MAX = 1_000;
const READ_BYTES = 4 * 1024 * 1024;

export async function countExpired(state: Source, { from, time, pause }: CountOptions): Promise<ExpiredPage> {
  const { size } = state.balloon;
  const { segmentLength } = state.sealed;
  const counts = new Map<string, ExpiredCount>();
  const deadline = performance.now() + PAGE_MS_MAX;
  let next = from;
  for (let step = 0; step < PAGE_STEPS_MAX && next < size && performance.now() < deadline; step++) {
    const first = next;
    const segment = first - (first % segmentLength);
    if (await state.payloads.mayExpireBy(segment, time)) {
      next = Math.min(size, first - (first % TILE_WIDTH) + TILE_WIDTH);
      await addTo(counts, state, await findExpired(state, versionsFrom(first, next - first), time));
    } else next = segment + segmentLength;
    await pause();
  }
  return { tenants: [...counts.values()], next: next < size ? next : null };
}

/** Returns the versions with a stored payload that has expired, by the tenant's ID in hex. */
async function findExpired(state: Source, versions: readonly number[], time: number) {
  const { entries, payloads } = state;
  const judge = () =>
    versions
      .filter((version) => retentionAt(state, version, time) === 'deletable')
      .map((version) => ({ version, id: encodeHex(tenantIdIn(entries.header(version))) }));
  const deletable = (await unlessLost(() => entries.loadHeaders(versions, judge))) ?? [];
  const gone = new Set(await payloads.lacking(deletable.map(({ version }) => version)));
  const stored = deletable.filter(({ version }) => !gone.has(version));
  return Map.groupBy(stored, ({ id }) => id);
}

async function addTo(
  counts: Map<string, ExpiredCount>,
  { payloads }: Source,
  expired: Awaited<ReturnType<typeof findExpired>>,
): Promise<void> {
  const unnamed = [...expired].flatMap(([id, [event]]) => (counts.has(id) ? [] : event!));
  while (unnamed.length > 0) {
    const versions = unnamed.map(({ version }) => version);
    for (const row of await payloads.read(versions, READ_BYTES)) {
      const { id } = unnamed.shift()!;
      if (row) counts.set(id, { tenant: row.tenant ?? null, events: 0 });
      else {
        // An erasure has taken this payload meanwhile, so the tenant's next one gives the name.
        const rest = expired.get(id)!;
        rest.shift();
        unnamed.push(...rest.slice(0, 1));
      }
    }
  }
  for (const [id, { length }] of expired) {
    const count = counts.get(id);
    if (count) counts.set(id, { ...count, events: count.events + length });
  }
}
