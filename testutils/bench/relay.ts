// `npm run bench relay -- [--events N] [--rounds N] [--baseline DIR]`: the cost of the PostgreSQL
// outbox, with 200 tenants, the audit preset and durable commits, and the rate of one tenant over a
// slow link. The two sides of each comparison take turns, and the first round only warms up the
// code. `--baseline` names a built checkout, whose relay replaces the SDK as the other side.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import pg from 'pg';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { boundPort } from '../../src/core/base/address.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { auditPayload } from '../../src/client/audit-event.ts';
import { type Client } from '../../src/client/client.ts';
import { findPostgres, withPostgres } from '../e2e/harness/postgres-server.ts';
import { withProcesses, type Processes } from '../e2e/harness/processes.ts';
import { until } from '../fixtures/wait-until.ts';
import { drain, repeatFor } from './load.ts';
import { describeMachine, elapsed, report, spread, untilIdle } from './machine.ts';
import { clientOf, countVerified } from './sdk.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, startQed, type Qed } from './servers.ts';

const { values } = parseArgs({
  options: {
    events: { type: 'string', default: '20000' },
    rounds: { type: 'string', default: '3' },
    baseline: { type: 'string' },
  },
});
const { events, rounds, baseline } = z
  .object({
    events: z.coerce.number().int().positive().multipleOf(BULK_EVENTS),
    rounds: z.coerce.number().int().positive(),
    baseline: z.string().optional(),
  })
  .parse(values);

const TENANTS = 200;
const CONNECTIONS = 4;
/** The delay of the slow link, in each direction. */
const LINK_MS = 30;
const TABLES = `
  CREATE TABLE invoices (id int PRIMARY KEY, payments int NOT NULL DEFAULT 0);
  INSERT INTO invoices SELECT generate_series(0, 9999);
  CREATE TABLE audit_events (id bigserial PRIMARY KEY, tenant text, at timestamptz DEFAULT now(), event jsonb);
  CREATE INDEX ON audit_events (tenant, at);`;
const AUDIT = 'SELECT qed.audit($1, $2)';
const INSERT = 'INSERT INTO audit_events (tenant, event) VALUES ($1, $2)';

let serial = 0;
function nextRow() {
  const n = serial++;
  const event = {
    action: 'invoice.paid',
    actor: { id: `usr_${n % 5_000}` },
    targets: [{ type: 'invoice', id: `inv_${n % 10_000}` }],
    context: { ip: '203.0.113.7' },
    metadata: { amount: n },
  };
  return { tenant: `org_${n % TENANTS}`, invoice: n % 10_000, event };
}

/** Reports the ratio of the first rate to the second. */
async function compare(
  unit: string,
  target: number,
  sides: Record<string, () => Promise<number>>,
): Promise<void> {
  const results = Object.entries(sides).map(([name, run]) => ({ name, run, rates: [] as number[] }));
  for (let round = 0; round <= rounds; round++)
    for (const { run, rates } of round % 2 ? results : results.toReversed()) {
      const rate = await run();
      if (round > 0) rates.push(rate);
    }
  for (const { name, rates } of results) console.log(`${name}: ${spread(rates, 0)} ${unit}/s`);
  const ratios = results[0]!.rates.map((rate, round) => rate / results[1]!.rates[round]!);
  report(`  ratio ${spread(ratios, 2)}`, `at least ${target}`, median(ratios) >= target);
}

/** Each transaction changes one row, and records that with the statement. */
function transactionRate(connections: readonly pg.Client[], statement: string): Promise<number> {
  const transactions = connections.map((db) => async () => {
    const { tenant, invoice, event } = nextRow();
    await db.query('BEGIN');
    await db.query('UPDATE invoices SET payments = payments + 1 WHERE id = $1', [invoice]);
    await db.query(statement, [tenant, event]);
    await db.query('COMMIT');
  });
  return repeatFor(1, transactions);
}

async function bulkRate(qed: Qed, client: Client): Promise<number> {
  const bulks = Array.from({ length: events / BULK_EVENTS }, () => {
    const rows = Array.from({ length: BULK_EVENTS }, nextRow);
    const payloads = rows.map(({ event }) => JSON.stringify(auditPayload(event, Date.now())));
    return { payloads, tenants: rows.map(({ tenant }) => tenant) };
  });
  await untilIdle(qed.pid());
  const send = ({ payloads, tenants }: (typeof bulks)[number]) => client.addBulk(payloads, { tenants });
  return (
    events /
    (await drain(
      bulks.values(),
      Array.from({ length: BULK_CONNECTIONS }, () => send),
    ))
  );
}

/** With `tenant`, all rows belong to that one. */
async function relayRate(qed: Qed, db: pg.Client, tenant?: string): Promise<number> {
  const before = await qed.size();
  const rows = JSON.stringify(
    Array.from({ length: events }, () => ({ ...nextRow(), ...(tenant && { tenant }) })),
  );
  await untilIdle(qed.pid());
  await db.query(
    'SELECT count(qed.audit(tenant, event)) FROM json_to_recordset($1) AS r(tenant text, event jsonb)',
    [rows],
  );
  const isEmpty = async () =>
    (await db.query('SELECT FROM qed.outbox ORDER BY id DESC LIMIT 1')).rowCount === 0;
  const ms = await elapsed(() => until('the outbox is empty', isEmpty, 600_000));
  assert.equal((await qed.size()) - before, events, 'logged events');
  return (events * 1_000) / ms;
}

async function reportDelay(client: Client, db: pg.Client): Promise<void> {
  const delays: number[] = [];
  for (let i = 0; i < 10; i++) {
    // Spreads the commits over the relay's polling interval.
    await sleep(23 * i);
    await db.query(AUDIT, ['org_0', { action: `probe.${i}`, actor: { id: 'usr_0' } }]);
    const isFound = async () =>
      (await countVerified(client.search(`action:probe.${i}`, { tenant: 'org_0' }))) === 1;
    delays.push(await elapsed(() => until('the event is found', isFound)));
  }
  report(`commit to searchable, idle: ${spread(delays, 0)} ms`, 'under 1 s', Math.max(...delays) < 1_000);
}

/** Gives the log the preset, and the database the outbox of the log's build. */
async function prepare(qed: Qed, db: pg.Client): Promise<void> {
  const schema = qed.run(['relay', '--print-schema']);
  assert.equal(await schema.ended, 0);
  await db.query(schema.stdout());
  assert.equal(await qed.run(['rules', 'set', '--preset', 'audit', '-e', qed.url]).ended, 0);
  // The first event of any tenant also logs the tenant secret, which must not be counted.
  await (await clientOf(qed)).add('first', { tenant: 'org_0' });
}

async function startRelay(qed: Qed, databaseUrl: string, endpoint = qed.url) {
  const relay = qed.run(['relay', '-e', endpoint, '--no-discover', '--database-url', databaseUrl]);
  await relay.waitForOutput(/(relays)/);
  return relay;
}

/** The other build has its own log and database. */
async function compareWithBuild(other: Qed, url: string, rate: () => Promise<number>): Promise<void> {
  const otherUrl = url.replace(/\w+$/, 'baseline');
  const db = new pg.Client(otherUrl);
  await db.connect();
  try {
    await prepare(other, db);
    const relay = await startRelay(other, otherUrl);
    await compare('events', 0.8, { relay: rate, 'relay of the baseline': () => relayRate(other, db) });
    await relay.kill('SIGTERM');
    await other.stop('SIGTERM');
  } finally {
    await db.end();
  }
}

function forwardLate(from: Socket, to: Socket): void {
  from.on('data', (bytes) => setTimeout(() => to.write(bytes), LINK_MS));
  from.on('close', () => setTimeout(() => to.destroy(), LINK_MS));
  from.on('error', () => undefined).setNoDelay();
}

async function reportSlowLink(qed: Qed, url: string, db: pg.Client): Promise<void> {
  const link = createServer((relay) => {
    const node = connect(Number(new URL(qed.url).port), '127.0.0.1');
    forwardLate(relay, node);
    forwardLate(node, relay);
  });
  await once(link.listen(0, '127.0.0.1').unref(), 'listening');
  const relay = await startRelay(qed, url, `http://127.0.0.1:${boundPort(link)}`);
  const rates: number[] = [];
  for (let round = 0; round < rounds; round++) rates.push(await relayRate(qed, db, 'org_0'));
  await relay.kill('SIGTERM');
  link.close();
  report(
    `one tenant, ${LINK_MS} ms each way: ${spread(rates, 0)} events/s`,
    'at least 1000',
    median(rates) >= 1_000,
  );
}

async function run(
  processes: Processes,
  directory: string,
  url: string,
  connections: readonly pg.Client[],
): Promise<void> {
  const qed = await startQed(processes, join(directory, 'log'));
  const client = await clientOf(qed);
  const db = connections[0]!;
  await prepare(qed, db);
  await db.query(TABLES);
  await compare('transactions', 0.75, {
    'with qed.audit': () => transactionRate(connections, AUDIT),
    'with INSERT': () => transactionRate(connections, INSERT),
  });
  await db.query('TRUNCATE qed.outbox');
  const relay = await startRelay(qed, url);
  const rate = () => relayRate(qed, db);
  if (baseline === undefined)
    await compare('events', 0.15, { relay: rate, 'SDK in bulk': () => bulkRate(qed, client) });
  else {
    await db.query('CREATE DATABASE baseline');
    await compareWithBuild(
      await startQed(processes, join(directory, 'baseline'), [], { build: baseline }),
      url,
      rate,
    );
  }
  await reportDelay(client, db);
  await relay.kill('SIGTERM');
  await reportSlowLink(qed, url, db);
}

console.log(`${describeMachine()}; median (minimum to maximum)`);
await withPostgres(
  findPostgres() ?? assert.fail('PostgreSQL is not installed'),
  ({ url }) =>
    withProcesses(async (processes, directory) => {
      const connections = Array.from({ length: CONNECTIONS }, () => new pg.Client(url));
      try {
        await Promise.all(connections.map((db) => db.connect()));
        await run(processes, directory, url, connections);
      } finally {
        await Promise.all(connections.map((db) => db.end()));
      }
    }),
  ['fsync=on'],
);
