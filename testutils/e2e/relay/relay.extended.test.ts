// Relay processes between real PostgreSQL and a node: every committed event is logged exactly once,
// and in order.
// The cases that need control of the clock are in src/delivery/relay/delivery.suite.ts.
import { once } from 'node:events';
import { copyFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import pg from 'pg';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { createClient } from '../../../src/client/index-node.ts';
import { createKeyFiles } from '../../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../../src/core/crypto/vkey.ts';
import { EVENT_BYTES_MAX } from '../../../src/core/protocol/limits.ts';
import { actionsIn } from '../../../src/delivery/relay/delivery.suite.ts';
import { SCHEMA } from '../../../src/delivery/relay/schema.ts';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { freePort } from '../../fixtures/temp.ts';
import { API_KEY, withTestServer } from '../../fixtures/test-server.ts';
import { until } from '../../fixtures/wait-until.ts';
import {
  findPgBouncer,
  findPostgres,
  psql,
  startPgBouncer,
  startPostgres,
  type PostgresServer,
} from '../harness/postgres-server.ts';
import { waitForResponse, withProcesses, type Processes, type RunningProcess } from '../harness/processes.ts';
import {
  atPort,
  auditSql,
  commit,
  createDatabase,
  describeWithPostgres,
  emptyDatabase,
  makeDue,
  usePostgres,
  type Database,
} from './database.ts';

const names = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, i) => `${prefix}${i}`).sort();
const portOf = ({ url }: PostgresServer): number => Number(new URL(url).port);
const count = ({ owner }: Database, column = '*'): number =>
  Number(psql(owner, `SELECT count(${column}) FROM qed.outbox`));
const drained = (database: Database) => until('the outbox is empty', () => count(database) === 0);

let cleanup: Cleanup;

interface Log {
  /** Resolves when the relay has started. */
  readonly startRelay: (databaseUrl: string) => Promise<RunningProcess & { readonly health: string }>;
  readonly actions: () => Promise<string[]>;
}

function logAt(processes: Processes, url: string, vkey: string, trust = vkey): Log {
  return {
    async startRelay(DATABASE_URL) {
      const relay = processes.start(
        `relay -e ${url} -k ${API_KEY} --trust ${trust} --metrics-addr 127.0.0.1:0`,
        {
          env: { DATABASE_URL },
        },
      );
      return { ...relay, health: (await relay.waitForOutput(/see (\S+healthcheck)/))[0]! };
    },
    actions: () => actionsIn(createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY })),
  };
}

function withLog(work: (log: Log) => Promise<void>): Promise<void> {
  return withTestServer(
    ({ url, vkey }) => withProcesses((processes) => work(logAt(processes, url, vkey))),
    {},
  );
}

describeWithPostgres('qed relay', () => {
  const server = usePostgres();
  beforeEach(() => void (cleanup = new Cleanup()));
  afterEach(() => cleanup.close());

  it('waits for its schema, delivers the largest event and a late commit, and stops cleanly', () =>
    withLog(async ({ startRelay, actions }) => {
      const database = emptyDatabase(server());
      const relay = await startRelay(database.owner);
      await relay.waitForOutput(/cannot deliver.*(--print-schema)/);
      expect((await fetch(relay.health, { method: 'HEAD' })).status).toBe(503);
      psql(database.owner, SCHEMA);
      const slow = new pg.Client(database.owner);
      await slow.connect();
      cleanup.defer(() => slow.end());
      await slow.query(`BEGIN; ${auditSql('acme', 'a')}`);
      const { rows } = await slow.query<{ length: number }>('SELECT length(payload) FROM qed.outbox');
      // Quotes double in size when the request escapes them again.
      const room = EVENT_BYTES_MAX - rows[0]!.length + 1;
      const largest = '\\"'.repeat(room >> 1).padEnd(room, 'x');
      expect(() => psql(database.owner, auditSql('acme', `${largest}x`))).toThrow('larger than');
      psql(database.owner, auditSql('acme', largest));
      await drained(database);
      await slow.query('COMMIT');
      await drained(database);
      expect(await actions()).toHaveLength(2);
      await waitForResponse(relay.health);
      await relay.kill('SIGTERM');
      expect(relay.exitCode()).toBe(0);
    }));

  it('continues after kill -9 between an append and its deletion', () =>
    withLog(async ({ startRelay, actions }) => {
      const database = createDatabase(server());
      commit(database, 'acme', names('a', 2_500));
      psql(database.owner, 'REVOKE DELETE ON qed.outbox FROM relay');
      const relay = await startRelay(database.relay);
      await relay.waitForOutput(/(permission denied)/);
      await relay.kill('SIGKILL');
      psql(database.owner, 'GRANT DELETE ON qed.outbox TO relay');
      await startRelay(database.relay);
      makeDue(database);
      await drained(database);
      expect(await actions()).toEqual(names('a', 2_500));
    }));

  async function runTwoRelays({ startRelay, actions }: Log, database: Database, url: string): Promise<void> {
    const relays = await Promise.all([startRelay(url), startRelay(url)]);
    commit(database, 'acme', names('a', 3_000));
    await drained(database);
    expect(await actions()).toEqual(names('a', 3_000));
    for (const relay of relays) expect(relay.output()).not.toContain('cannot use');
  }

  it('shares the outbox with another relay', () => {
    const database = createDatabase(server());
    return withLog((log) => runTwoRelays(log, database, database.relay));
  });

  itUnless(!findPgBouncer() && 'PgBouncer is not installed')(
    'works through PgBouncer in transaction mode',
    async () => {
      const database = createDatabase(server());
      const pooler = await startPgBouncer(database.relay);
      cleanup.defer(pooler.stop);
      await withLog((log) => runTwoRelays(log, database, atPort(database, portOf(pooler)).relay));
    },
  );

  it('follows a failover to a standby that still has delivered rows', () =>
    withLog((log) => failOver(log, server())));

  it('delivers again what qed recover loses with a lagging archive', () =>
    withProcesses((processes, directory) => recoverLog(processes, directory, createDatabase(server()))));
});

async function failOver({ startRelay, actions }: Log, primary: PostgresServer): Promise<void> {
  const database = createDatabase(primary);
  const standby = await startPostgres(findPostgres()!, { primary });
  cleanup.defer(standby.stop);
  const promoted = atPort(database, portOf(standby));
  commit(database, 'acme', names('a', 20));
  await until('the standby has the rows', () => count(promoted) === 20);
  // From here on, it misses the relay's deletions.
  standby.sql('SELECT pg_promote()');

  let current = primary;
  const address = createServer((socket) =>
    pipeline(socket, connect(portOf(current), '127.0.0.1'), socket, () => undefined),
  );
  await once(address.listen(0, '127.0.0.1'), 'listening');
  cleanup.defer(() => once(address.close(), 'close'));
  await startRelay(atPort(database, (address.address() as AddressInfo).port).relay);
  await drained(database);

  commit(promoted, 'acme', names('b', 20));
  expect(count(promoted)).toBe(40);
  current = standby;
  primary.sql('DROP DATABASE shop (FORCE)');
  await drained(promoted);
  expect(await actions()).toEqual([...names('a', 20), ...names('b', 20)]);
}

async function recoverLog(processes: Processes, directory: string, database: Database): Promise<void> {
  const path = (name: string): string => join(directory, name);
  const address = `127.0.0.1:${await freePort()}`;
  const env = { XDG_CONFIG_HOME: directory };
  const keys = [0, 1].map((n) => createKeyFiles(path(`key${n}`), { name: `log/${n}`, type: LOG_KEY }));
  copyFileSync(path('key0.pub'), path('trust'));
  const { startRelay, actions } = logAt(processes, `http://${address}`, keys[1]!.vkey, path('trust'));
  const node = (n: number): string =>
    `-y ${path(`key${n}`)} -p ${path(`node${n}`)} --archive ${path('archive')}`;
  async function startNode(n: number): Promise<RunningProcess> {
    const others = ['mgmt', 'metrics', 'raft'].map((name) => `--${name}-addr 127.0.0.1:0`).join(' ');
    const flags = `-k ${API_KEY} --http-addr ${address} ${others} --gossip-addr off --archive-every 0.1`;
    const started = processes.start(`start ${node(n)} ${flags}`, { env });
    await waitForResponse(`http://${address}/readyz`);
    return started;
  }
  async function untilRows(left: number): Promise<void> {
    await until(`${left} delivered rows are left`, () => {
      makeDue(database);
      return count(database) === left && count(database, 'version') === left;
    });
  }

  const [first] = await Promise.all([startNode(0), startRelay(database.relay)]);
  commit(database, 'acme', ['a']);
  await untilRows(0);
  // The archive becomes unavailable.
  renameSync(path('archive'), path('unmounted'));
  commit(database, 'acme', names('b', 20));
  await untilRows(20);
  await first.kill('SIGKILL');
  rmSync(path('archive'), { recursive: true, force: true });
  renameSync(path('unmounted'), path('archive'));

  const recovery = processes.start(
    `recover ${node(1)} --trust ${path('trust')} --from ${path('archive')} --accept-data-loss`,
    { env },
  );
  expect(await recovery.ended).toBe(0);
  await startNode(1);
  expect(await actions()).toEqual(['a']);
  // The new rows take the versions of the lost events.
  commit(database, 'acme', names('c', 20));
  writeFileSync(path('trust'), recovery.stdout());
  await untilRows(0);
  // The new rows may overtake the lost ones.
  expect((await actions()).sort()).toEqual(['a', ...names('b', 20), ...names('c', 20)]);
}
