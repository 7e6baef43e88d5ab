// Runs examples/postgres against a real server: committed events are logged exactly once and in
// order, and rolled-back events never.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../../src/client/index.ts';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { withProcesses } from '../harness/processes.ts';
import { freePort } from '../../fixtures/temp.ts';
import { API_KEY, withTestServer } from '../../fixtures/test-server.ts';
import { until } from '../../fixtures/wait-until.ts';
import { copyExample, isClientBuilt } from './install-example.ts';
import { findPostgres, withPostgres } from './postgres-server.ts';

const binaries = findPostgres();
const title = 'logs committed events exactly once across relay crashes';

if (binaries === undefined) {
  it.skip(`${title}: skipped, PostgreSQL is not installed`, () => undefined);
} else if (!isClientBuilt) {
  it.skip(`${title}: skipped, there is no dist; run npm run build`, () => undefined);
} else {
  it(title, () =>
    withPostgres(
      binaries,
      ({ url: database, sql }) =>
        withProcesses(async (processes, directory) => {
          const port = await freePort();
          const others = ['mgmt', 'metrics', 'raft'].map((name) => `--${name}-addr 127.0.0.1:0`).join(' ');
          const node = processes.start(
            `start -p ${directory}/log --http-addr 127.0.0.1:${port} ${others} --gossip-addr off`,
          );
          const [vkey] = await node.waitForOutput(/vkey +(\S+)/);
          const url = `http://127.0.0.1:${port}`;
          const example = copyExample('postgres', directory);
          const env = { DATABASE_URL: database, QED_URL: url, QED_VKEY: vkey! };
          const startRelay = () => processes.start([], { script: join(example, 'relay.js'), env });
          const log = createClient({
            endpoints: [url],
            trust: vkey!,
            transport: nodeTransport().transport,
          });
          async function payments(): Promise<number[]> {
            const numbers: number[] = [];
            if ((await log.info()).version === null) return numbers;
            for await (const { text } of log.findByLabel('account:42'))
              numbers.unshift((JSON.parse(text!) as { event: { number: number } }).event.number);
            return numbers;
          }
          const pay = (number: number) =>
            `SELECT audit('{"action":"pay","number":${number},"labels":["account:42"]}');`;
          const paid = (from: number, to: number) =>
            Array.from({ length: to - from }, (_, at) => `BEGIN; ${pay(from + at)} COMMIT;`).join('\n');

          const setup = readFileSync(join(example, 'audit.sql'), 'utf8');
          const [slot] = /audit_\d+/.exec(sql(setup))!;
          sql(`SELECT pg_copy_logical_replication_slot('${slot}', 'as_it_was')`);
          expect(() => sql('SELECT audit(NULL)')).toThrow('Command failed');
          const first = startRelay();
          sql(`${paid(0, 40)} BEGIN; ${pay(-1)} ROLLBACK; BEGIN; ${pay(40)} ${pay(41)} COMMIT;`);
          await until('some events are in the log', async () => (await payments()).length > 0);
          await first.kill('SIGKILL');
          sql(paid(42, 60));
          const second = startRelay();
          const upTo = (count: number) => Array.from({ length: count }, (_, at) => at);
          await until('all are in the log', async () => (await payments()).length >= 60);
          expect(await payments()).toEqual(upTo(60));

          // The replication slot retains no WAL once everything is confirmed.
          const isConfirmed = `SELECT confirmed_flush_lsn >= '${sql('SELECT pg_current_wal_flush_lsn()')}'
          FROM pg_replication_slots WHERE slot_name = '${slot}'`;
          await until('everything is confirmed', () => sql(isConfirmed) === 't');

          // As if the relay had been killed each time before it confirmed anything.
          await second.kill('SIGKILL');
          const isSlotFree = () => sql(`SELECT count(*) FROM pg_replication_slots WHERE active`) === '0';
          await until('the slot is free', isSlotFree);
          sql(`SELECT pg_drop_replication_slot('${slot}');
             SELECT pg_copy_logical_replication_slot('as_it_was', '${slot}'); ${pay(60)}`);
          const third = startRelay();
          await until('the new event is in the log', async () => (await payments()).includes(60));
          expect(await payments()).toEqual(upTo(61));

          // Only the first event of a transaction is already logged. The rest must not be skipped.
          await third.kill('SIGKILL');
          await until('the slot is free', isSlotFree);
          const event = '{"number":61,"labels":["account:42"]}';
          const salt = '0'.repeat(32);
          const output = sql(
            `BEGIN; SELECT pg_logical_emit_message(true, 'audit', '${salt}${event}'); ${pay(62)}
           SELECT pg_current_xact_id() AS id \\gset
           COMMIT; ${pay(63)}
           SELECT to_char(pg_xact_commit_timestamp(:'id') AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`,
          );
          const [lsn] = /\w+\/\w+/.exec(output)!;
          const time = output.split('\n').at(-1)!;
          await log.add(`{"lsn":"${lsn}","time":"${time}","salt":"${salt}","event":${event}}`, {
            labels: ['account:42'],
          });
          startRelay();
          await until('the next transaction is in the log', async () => (await payments()).includes(63));
          expect(await payments()).toEqual(upTo(64));

          // A second database, with another encoding and with messages of another application.
          sql(`CREATE DATABASE shop ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`);
          const shop = (statements: string) => sql(`\\c shop\nSET client_encoding = 'UTF8';\n${statements}`);
          const [shopSlot] = /audit_\d+/.exec(shop(setup))!;
          shop(`SELECT pg_logical_emit_message(true, 'auditor', '{"labels":["shop:1"]}');
              SELECT pg_logical_emit_message(true, 'outbox', 'not JSON');
              SELECT audit('{"name":"Müller","labels":["shop:1"]}');
              SELECT audit('{"labels":["${'x'.repeat(300)}"]}');
              SELECT audit('{"name":"last","labels":["shop:1"]}');`);
          const shopRelay = processes.start([], {
            script: join(example, 'relay.js'),
            env: { ...env, DATABASE_URL: database.replace(/postgres$/, 'shop') },
          });
          const [end] = await shopRelay.waitForOutput(/ends at (\S+): .*300 bytes/);
          await until('the rejected transaction is skipped', () => {
            try {
              return shop(`SELECT pg_replication_slot_advance('${shopSlot}', '${end}')`) !== '';
            } catch {
              // The relay is reading the slot.
              return false;
            }
          });
          async function names(): Promise<unknown[]> {
            const found: unknown[] = [];
            for await (const { text } of log.findByLabel('shop:1'))
              found.unshift((JSON.parse(text!) as { event: { name?: string } }).event.name);
            return found;
          }
          await until('the last event is in the log', async () => (await names()).includes('last'));
          expect(await names()).toEqual(['Müller', 'last']);
        }),
      ['track_commit_timestamp=on'],
    ),
  );

  it('logs the same event at the same position of two servers', () =>
    withTestServer(({ url, vkey }) =>
      withProcesses(async (processes, directory) => {
        const example = copyExample('postgres', directory);
        const env = { QED_URL: url, QED_VKEY: vkey, QED_API_KEY: API_KEY };
        for (let server = 0; server < 2; server++)
          await withPostgres(binaries, async ({ url: DATABASE_URL, sql }) => {
            // The WAL switch makes the positions equal.
            sql(
              `${readFileSync(join(example, 'audit.sql'), 'utf8')} SELECT pg_switch_wal(); SELECT audit('{}');`,
            );
            const isConfirmed = `SELECT confirmed_flush_lsn >= '${sql('SELECT pg_current_wal_flush_lsn()')}' FROM pg_replication_slots`;
            const relay = processes.start([], {
              script: join(example, 'relay.js'),
              env: { ...env, DATABASE_URL },
            });
            await until('the event is confirmed', () => sql(isConfirmed) === 't');
            await relay.kill('SIGKILL');
          });
        const { version } = await createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY }).info();
        expect(version).toBe(1);
      }),
    ));

  it('logs an event whose digest another writer has predicted', () =>
    withTestServer(({ url, vkey }) =>
      withProcesses((processes, directory) =>
        withPostgres(
          binaries,
          async ({ url: DATABASE_URL, sql }) => {
            const example = copyExample('postgres', directory);
            sql(readFileSync(join(example, 'audit.sql'), 'utf8'));
            const event = '{"labels": ["user:mallory"]}';
            const output = sql(
              `BEGIN; SELECT audit('${event}'); SELECT pg_current_wal_insert_lsn();
               SELECT pg_current_xact_id() AS id \\gset
               COMMIT;
               SELECT to_char(pg_xact_commit_timestamp(:'id') AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`,
            );
            const [lsn] = /\w+\/\w+/.exec(output)!;
            const time = output.split('\n').at(-1)!;
            const log = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
            await log.add(`{"lsn":"${lsn}","time":"${time}","event":${event}}`);

            const isConfirmed = `SELECT confirmed_flush_lsn >= '${sql('SELECT pg_current_wal_flush_lsn()')}' FROM pg_replication_slots`;
            const relay = processes.start([], {
              script: join(example, 'relay.js'),
              env: { DATABASE_URL, QED_URL: url, QED_VKEY: vkey, QED_API_KEY: API_KEY },
            });
            await until('the event is confirmed', () => sql(isConfirmed) === 't');
            await relay.kill('SIGKILL');
            const found: unknown[] = [];
            for await (const { text } of log.findByLabel('user:mallory')) found.push(JSON.parse(text!));
            const salt: unknown = expect.stringMatching(/^[0-9a-f]{32}$/);
            expect(found).toEqual([{ lsn, time, salt, event: { labels: ['user:mallory'] } }]);
          },
          ['track_commit_timestamp=on'],
        ),
      ),
    ));

  it('ignores functions and tables of the caller that shadow those of the catalog', () =>
    withPostgres(binaries, ({ sql }) => {
      const setup = readFileSync(new URL('../../../examples/postgres/audit.sql', import.meta.url), 'utf8');
      const [slot] = /audit_\d+/.exec(sql(setup))!;
      sql(`CREATE ROLE app; CREATE SCHEMA app AUTHORIZATION app; SET ROLE app;
           CREATE FUNCTION app.pg_logical_emit_message(boolean, text, bytea) RETURNS int RETURN 1;
           SET search_path = app, pg_catalog; SELECT public.audit('"shadowed"');`);
      const messages = `SELECT count(*) FROM pg_logical_slot_peek_binary_changes('${slot}', NULL, NULL,
        'proto_version', '1', 'publication_names', 'audit', 'messages', 'true')
        WHERE position('shadowed' IN data) > 0`;
      expect(sql(messages)).toBe('1');

      sql(`SELECT pg_drop_replication_slot('${slot}')`);
      const withFalseSlot = `SET ROLE app;
        CREATE TEMP VIEW pg_replication_slots AS SELECT '${slot}' AS slot_name, 'reserved' AS wal_status;`;
      expect(() => sql(withFalseSlot)).not.toThrow();
      expect(() => sql(`${withFalseSlot} SELECT audit('{}')`)).toThrow('Command failed');
      return Promise.resolve();
    }));

  it('rejects an event if no slot would deliver it', () =>
    withPostgres(binaries, ({ sql }) => {
      const setup = readFileSync(new URL('../../../examples/postgres/audit.sql', import.meta.url), 'utf8');
      const audit = (database: string) => () => sql(`\\c ${database}\nSET ROLE app; SELECT audit('{}')`);
      sql(`${setup} CREATE ROLE app; CREATE DATABASE copy TEMPLATE postgres;`);
      expect(audit('postgres')).not.toThrow();
      // As after a restore, an upgrade or a failover, the function exists without its slot.
      expect(audit('copy')).toThrow('Command failed');
      sql(`\\c copy\n${setup}`);
      expect(audit('copy')).not.toThrow();
      sql(`ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf();`);
      return until('the slot is invalidated', () =>
        sql(`CREATE TABLE t (); DROP TABLE t; SELECT pg_switch_wal(); CHECKPOINT;
             SELECT DISTINCT wal_status FROM pg_replication_slots`).endsWith('\nlost'),
      ).then(() => expect(audit('postgres')).toThrow('Command failed'));
    }));
}
