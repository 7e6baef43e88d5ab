// `npm run bench tenants -- [--events N] [--tenants N]`: appends the same events to one log with
// tenants and to one without, in alternating turns, so that background load affects both. Then
// compares a small tenant's first page with a log of its own. Exits with 1 if a target is missed.
//
// Every event has a random tenant, the worst case for batching. Labels differ between tenants, so
// both logs have the same label chains. Receipts are not verified: the rate is the server's.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { withProcesses } from '../e2e/harness/processes.ts';
import { seededRandom } from '../fixtures/random.ts';
import { describeMachine, megabytes, peakBytesOf, report } from './machine.ts';
import { appendBulk, compareAppends, compareReads, post, startLog, type Log } from './paired-logs.ts';

const PAGE = 100;
/** Has one page of events, spread evenly over the log. */
const SMALL = 'org-0';

const { values } = parseArgs({
  options: { events: { type: 'string', default: '1000000' }, tenants: { type: 'string', default: '10000' } },
});
const { events, tenants } = z
  .object({ events: z.coerce.number().int().min(PAGE), tenants: z.coerce.number().int().min(2) })
  .parse(values);
const random = seededRandom(1);

type Event = ReturnType<typeof eventAt>;

await withProcesses(async (processes, directory) => {
  const start = (name: string) => startLog(processes, join(directory, name));
  const [shared, plain, own] = await Promise.all([start('shared'), start('plain'), start('own')]);
  console.log(`${describeMachine()}\n${events} events, ${tenants} tenants`);
  await compareBulk(shared, plain, own);
  await comparePages(shared, own);
  const [peak = NaN, plainPeak = NaN] = [shared, plain].map(({ pid }) => peakBytesOf(pid));
  report(
    `peak resident memory: ${megabytes(peak)}, without tenants ${megabytes(plainPeak)}`,
    'under 1 GB',
    peak < 1e9,
  );
});

function eventAt(at: number) {
  const tenant = (at * PAGE) % events < PAGE ? SMALL : `org-${1 + random.below(tenants - 1)}`;
  const actor = `${tenant}/user-${random.below(10)}`;
  const action = `${tenant}/action-${random.below(5)}`;
  const event = JSON.stringify({ id: at, actor, action, target: `document-${random.below(1e9)}` });
  return { event, tenant, labels: [`actor:${actor}`, `action:${action}`] };
}

async function compareBulk(shared: Log, plain: Log, own: Log): Promise<void> {
  const withoutTenant = ({ event, labels }: Event) => ({ event, labels });
  async function appendWithoutTenants(batch: readonly Event[]): Promise<number> {
    await appendBulk(own, batch.filter(({ tenant }) => tenant === SMALL).map(withoutTenant));
    return appendBulk(plain, batch.map(withoutTenant));
  }
  const { ratio, text } = await compareAppends(
    events,
    eventAt,
    [
      { log: shared, append: (batch) => appendBulk(shared, batch) },
      { log: plain, append: appendWithoutTenants },
    ],
    'without tenants',
  );
  report(`bulk: ${text}`, 'at least 0.6', ratio >= 0.6);
}

/** The target applies to the page that a reader sees, which is verified. */
async function comparePages(shared: Log, own: Log): Promise<void> {
  const compare = (read: (log: Log, tenant?: string) => Promise<void>) =>
    compareReads(
      () => read(shared, SMALL),
      () => read(own),
      'in its own log',
    );
  const served = await compare((log, tenant) =>
    post(log, '/proofs/label', JSON.stringify({ tenant, limit: PAGE })),
  );
  console.log(`first page of ${PAGE}, response only: ${served.text}`);
  const { ratio, text } = await compare(async ({ client }, tenant) => {
    let count = 0;
    for await (const { verified, payload } of client.findByLabel([], { tenant: tenant ?? null, limit: PAGE }))
      if (verified && payload) count++;
    assert.equal(count, PAGE);
  });
  report(`first page of ${PAGE}, verified: ${text}`, 'at most 2', ratio <= 2);
}
