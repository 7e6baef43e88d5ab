// Runs the relay as docs/guides/postgres.md shows it: beside the application, with only the public
// address, its own API key and the restricted database user. The log is that of "Run qed in
// production".
import { readFileSync } from 'node:fs';
import { SCHEMA } from '../../../src/delivery/relay/schema.ts';
import { psql } from '../harness/postgres-server.ts';
import { qedProcesses, type RunningProcess } from '../harness/processes.ts';
import { blocksOf } from './instructions.ts';
import { describeMachine, destroyDisk, eventually, loggedInvoices, type Machine } from './machine.ts';

const GUIDE = readFileSync(new URL('../../../docs/guides/postgres.md', import.meta.url), 'utf8');
const PRODUCTION = GUIDE.split('## Run the relay in production')[1]!;
const [GRANTS, MONITOR_GRANTS, OLDEST_ROW] = blocksOf(PRODUCTION, 'sql') as [string, string, string];

/** Several claims, with many tenants. The large events exceed the size of one request together. */
const BACKLOG = `SELECT count(qed.audit('t-' || n % 40, jsonb_build_object('action', 'imported',
  'actor', '{"id":"u"}'::jsonb, 'metadata', jsonb_build_object('text', repeat('x', CASE WHEN n <= 5 THEN 1000000 END)))))
  FROM generate_series(1, 1500) n`;

const processes = qedProcesses();
let worker: RunningProcess;

const urlOf = ({ application }: Machine, user: string): string =>
  application.database.url.replace('//qed@', `//${user}@`);
const oldestRow = (machine: Machine): string => psql(urlOf(machine, 'monitor'), OLDEST_ROW);

/** The worker gets the trust file as text, so it learns of a recovery only by a restart. */
function startWorker(machine: Machine): void {
  const { compose, setting } = machine;
  const variables = {
    QED_ENDPOINT: compose.caddy.url,
    QED_API_KEY: setting('relay.env', 'QED_API_KEY'),
    QED_TRUST: readFileSync(compose.place('/etc/qed/trust/trust.txt'), 'utf8'),
    DATABASE_URL: urlOf(machine, 'relay'),
  };
  const lines = blocksOf(PRODUCTION, 'sh')[0]!.split('\n');
  const command = lines.pop()!.replace(/^qed /, '');
  expect(lines.map((line) => /^export (\w+)=/.exec(line)?.[1])).toEqual(Object.keys(variables));
  worker = processes.start(command, { env: { ...variables, NODE_EXTRA_CA_CERTS: compose.caddy.caPath } });
}

async function expectEachLoggedOnce(machine: Machine): Promise<void> {
  const { database, paid } = machine.application;
  await eventually(() => {
    // The update saves the wait for the archive's backoff, and ends no lease.
    database.sql('UPDATE qed.outbox SET due = now() WHERE version IS NOT NULL');
    expect(oldestRow(machine) && `${oldestRow(machine)}\n${worker.output()}`).toBe('');
  });
  expect(await loggedInvoices(machine)).toEqual(await paid());
}

describeMachine('a relay beside the application', (step) => {
  afterAll(processes.killAll);

  step('delivers a backlog through the public address', async (machine) => {
    const { database, pay } = machine.application;
    await machine.follow('Start the log', 'Take the keys off the machine');
    database.sql(`CREATE USER app; CREATE USER relay; CREATE USER monitor;
      ${SCHEMA} ${GRANTS} ${MONITOR_GRANTS}`);
    await pay();
    database.sql(BACKLOG);
    database.sql("UPDATE qed.outbox SET created_at = now() - interval '10 minutes' WHERE id = 7");
    expect(oldestRow(machine)).toMatch(/^6\d\d\|f\|$/);
    expect(() => psql(urlOf(machine, 'monitor'), 'SELECT payload FROM qed.outbox')).toThrow('denied');
    startWorker(machine);
    await expectEachLoggedOnce(machine);
    const count = await machine.run('docker compose run --rm qed search action:imported --count');
    expect(count).toMatch(/^1,?500$/m);
  });

  step('outlasts an outage', async (machine) => {
    await machine.run('docker compose stop node');
    await machine.application.pay();
    await eventually(() => expect(worker.output()).toContain('the log is not responding'));
    expect(oldestRow(machine)).toMatch(/^\d+\|f\|/);
    await machine.run('docker compose up --detach --wait');
    await expectEachLoggedOnce(machine);
  });

  step('delivers again what a dead disk has lost', async (machine) => {
    const { application, storage, follow } = machine;
    storage.network = 'down';
    await application.pay();
    await eventually(() => expect(oldestRow(machine)).toMatch(/^\d+\|t\|/));
    await destroyDisk(machine);
    await application.pay();
    storage.network = 'up';
    await follow('A dead disk');
    await worker.kill('SIGTERM');
    startWorker(machine);
    await expectEachLoggedOnce(machine);
  });
});
