// The guide's recipes for testing, importing and reading, with API keys that are bound to a tenant.
import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { runQed } from '../../fixtures/run-client.ts';
import { API_KEY, withTestServer } from '../../fixtures/test-server.ts';
import { until } from '../../fixtures/wait-until.ts';
import { ROOT } from '../../project/sources.ts';
import { writeTrustFile } from '../examples/trust-file.ts';
import { psql } from '../harness/postgres-server.ts';
import { withProcesses } from '../harness/processes.ts';
import { createDatabase, describeWithPostgres, recipe, usePostgres } from './database.ts';

const hasPackages = spawnSync('python3', ['-c', 'import psycopg, cryptography']).status === 0;
const test = itUnless(!hasPackages && 'this needs psycopg and cryptography');

const OLD_TABLE = `SET timezone = 'Asia/Kolkata';
  CREATE TABLE audit_events (id int, tenant text, action text, user_id int, object_id int, created_at timestamptz);
  INSERT INTO audit_events VALUES
    (1, 'acme', 'invoice.paid', 81, 7, '2024-03-31 23:59:59.123456Z'),
    (2, 'acme', 'invoice.created', 81, 7, '2024-02-01 00:00Z'),
    (3, 'acme', 'backup.made', NULL, NULL, '2024-03-02 00:00Z'),
    (4, 'globex', 'invoice.paid', 90, 7, '2024-03-02 00:00Z');`;

async function python(lines: readonly string[], variables: NodeJS.ProcessEnv = {}): Promise<string> {
  const env = { ...process.env, ...variables, PYTHONPATH: join(ROOT, 'sdk/python') };
  return (await promisify(execFile)('python3', ['-Bc', lines.join('\n')], { env })).stdout.trim();
}

describeWithPostgres('an application', () => {
  const server = usePostgres();

  test('tests against the outbox, and leaves it empty', async () => {
    const { owner } = createDatabase(server());
    psql(owner, 'CREATE TABLE invoices (id text, paid boolean)');
    const program = ['import psycopg', recipe('Python'), recipe('Test against the outbox')];
    const call = `test_payment_is_audited(psycopg.connect("${owner}"))`;
    await python([...program, call, call]);
    await expect(python([...program, 'def audit(*_): pass', call])).rejects.toThrow('ValueError');
  });

  test('imports its audit table, reads a history, and outlasts an outage', () =>
    withTestServer(({ url, vkey }) =>
      withProcesses(async (processes, directory) => {
        const connection = (key: string) => `-e ${url} --trust ${vkey} -k ${key}`;
        const qed = async (line: string, key = API_KEY) =>
          (await runQed(`${line} ${connection(key)}`.split(' '))).out.trim();
        await qed('rules set --preset audit');
        const relayKey = await qed('key create relay --tenant acme --scope append,read');
        const readKey = await qed('key create web --tenant acme --scope read');
        const env = { QED_ENDPOINT: url, QED_TRUST: writeTrustFile(directory, vkey), QED_API_KEY: readKey };
        const history = recipe('Show a history in your pages');
        // A busy machine can exceed the timeout.
        const patient = history.replace('timeout=2', 'timeout=60');
        const actions = () =>
          python(
            [patient, 'import json', 'print([json.loads(e.payload)["action"] for e in history("acme", 7)])'],
            env,
          );

        const { owner, relay } = createDatabase(server());
        expect(psql(owner, OLD_TABLE + recipe('Import an existing audit table'))).toBe('4');
        expect(await actions()).toBe('[]');
        processes.start(`relay ${connection(relayKey)} --metrics-addr 127.0.0.1:0`, {
          env: { DATABASE_URL: relay },
        });
        await until(
          'only the other tenant waits',
          () => psql(owner, 'SELECT tenant FROM qed.outbox') === 'globex',
        );
        expect(await actions()).toBe("['invoice.paid', 'invoice.created']");
        expect(
          await qed('search --since 2024-03-01T00:00:00Z --until 2024-04-01T00:00:00Z --count', readKey),
        ).toBe('2');

        // The alarm ends a call that has the default timeout.
        const call = 'import signal; signal.alarm(20); print(history("acme", 7))';
        expect(await python([history, call], { ...env, QED_ENDPOINT: 'http://127.0.0.1:1' })).toBe('None');
      }),
    ));
});
