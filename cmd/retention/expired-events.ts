// The expired events that a node keeps after a recovery from a backup: their count, and its text.
import { z } from 'zod';
import { unexpectedResponse } from '../../src/client/admin/submit.ts';
import type { ExpiredCount } from '../../src/server/runtime/read/count-expired.ts';
import { parseResponse } from '../cli/admin.ts';
import { formatTable } from '../cli/table.ts';

export const RESUME_EXPIRY_STEP =
  "Expiry is paused, and the node's health fails, because the source may lack later holds and plans. Repeat those, and then see what will expire, with today's date: qed retention confirm-clock --date YYYY-MM-DD";

/** The most tenants in the table. */
export const ROWS_MAX = 50;

const expiredPage = z.object({
  tenants: z.array(z.object({ tenant: z.string().nullable(), events: z.int() })),
  next: z.int().nullable(),
});

/** Adds up the pages of POST /retention/expired. The tenant with the most events comes first. */
export async function countExpired(fetchPage: (from: number) => Promise<unknown>): Promise<ExpiredCount[]> {
  const counts = new Map<string | null, number>();
  for (let from: number | null = 0; from !== null;) {
    const { tenants, next }: z.output<typeof expiredPage> = parseResponse(expiredPage, await fetchPage(from));
    if (next !== null && next <= from) throw unexpectedResponse();
    for (const { tenant, events } of tenants) counts.set(tenant, (counts.get(tenant) ?? 0) + events);
    from = next;
  }
  return Array.from(counts, ([tenant, events]) => ({ tenant, events })).sort((a, b) => b.events - a.events);
}

export function describeExpired(counts: readonly ExpiredCount[]): string[] {
  if (counts.length === 0) return ['No expired event is waiting to be deleted.'];
  const rows = counts
    .slice(0, ROWS_MAX)
    .map(({ tenant, events }) => [tenant === null ? '(default)' : JSON.stringify(tenant), `${events}`]);
  const others = counts.slice(ROWS_MAX);
  return [
    `Expiry permanently deletes ${describeTotal(counts)}, also from the archive and the next backup:`,
    '',
    formatTable([['TENANT', 'EVENTS'], ...rows]),
    ...(others.length > 0 ? [`Not shown: ${describeTotal(others)}. --json lists every tenant.`] : []),
    '',
    'Only a hold keeps these events. A longer lifetime does not, because they have already expired.',
  ];
}

function describeTotal(counts: readonly ExpiredCount[]): string {
  const events = counts.reduce((sum, count) => sum + count.events, 0);
  return `${events} ${events === 1 ? 'event' : 'events'} of ${counts.length} ${counts.length === 1 ? 'tenant' : 'tenants'}`;
}
