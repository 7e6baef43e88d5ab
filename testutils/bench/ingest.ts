// `npm run bench ingest -- [--events N]`: sends the same events to /ingest of a log with four label
// rules, and to the bulk route of another log with the labels given. Then compares an AND of a rare
// and a common label with the rare label alone. Exits with 1 if a target is missed.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { withProcesses } from '../e2e/harness/processes.ts';
import { seededRandom } from '../fixtures/random.ts';
import { describeMachine, report } from './machine.ts';
import {
  appendBulk,
  compareAppends,
  compareReads,
  post,
  postAll,
  startLog,
  type Log,
} from './paired-logs.ts';

const RULES = Object.entries({
  actor: '/userIdentity/userName',
  service: '/eventSource',
  action: '/eventName',
  resource: '/resources/*/ARN',
}).map(([name, pointer]) => ({ name, pointer, type: 'value' }));
/** Spread evenly over the log. All have the common label, so both queries return the same. */
const RARE_EVENTS = 100;

const { values } = parseArgs({ options: { events: { type: 'string', default: '1000000' } } });
const events = z.coerce.number().int().min(RARE_EVENTS).parse(values.events);
const random = seededRandom(1);

await withProcesses(async (processes, directory) => {
  const start = (name: string) => startLog(processes, join(directory, name));
  const [derived, given] = await Promise.all([start('derived'), start('given')]);
  await post(derived, '/rules', JSON.stringify({ rules: RULES }));
  console.log(`${describeMachine()}\n${events} events of about ${eventAt(0).event.length} bytes`);

  const appends = await compareAppends(
    events,
    eventAt,
    [
      {
        log: derived,
        append: (batch) =>
          postAll(
            derived,
            '/ingest',
            batch,
            (part) => part.map(({ event }) => event).join('\n'),
            'application/x-ndjson',
          ),
      },
      { log: given, append: (batch) => appendBulk(given, batch) },
    ],
    'bulk with given labels',
  );
  report(`/ingest with four rules: ${appends.text}`, 'at least 0.8', appends.ratio >= 0.8);
  // A rule that matched nothing would make /ingest look faster.
  await findRare(derived, eventAt(0).labels);

  const reads = await compareReads(
    () => findRare(derived, ['service:s3', 'actor:rare']),
    () => findRare(derived, ['actor:rare']),
    'rare alone',
  );
  report(`common AND rare, verified: ${reads.text}`, 'at most 2', reads.ratio <= 2);
});

function eventAt(at: number) {
  const isRare = (at * RARE_EVENTS) % events < RARE_EVENTS;
  const below = (limit: number) => (isRare ? 0 : random.below(limit));
  const actor = isRare ? 'rare' : `user-${below(1_000)}`;
  const service = below(2) === 0 ? 's3' : 'iam';
  const action = `Action${below(50)}`;
  const resource = `arn:aws:s3:::bucket-${below(10_000)}`;
  const event = JSON.stringify({
    eventID: at,
    eventTime: new Date(1_770_000_000_000 + at).toISOString(),
    userIdentity: { type: 'IAMUser', userName: actor },
    eventSource: service,
    eventName: action,
    sourceIPAddress: `192.0.2.${below(256)}`,
    resources: [{ ARN: resource }],
  });
  return {
    event,
    labels: [`actor:${actor}`, `service:${service}`, `action:${action}`, `resource:${resource}`],
  };
}

async function findRare({ client }: Log, labels: readonly string[]): Promise<void> {
  let count = 0;
  for await (const { verified, payload } of client.findByLabel(labels.map((label) => [label])))
    if (verified && payload) count++;
  assert.equal(count, RARE_EVENTS);
}
