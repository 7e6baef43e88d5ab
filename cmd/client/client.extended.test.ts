// Runs `qed client` as a process: exit codes, environment variables and standard input.
import { spawnSync } from 'node:child_process';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { qedProcesses } from '../../testutils/e2e/harness/processes.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';

const { start, killAll } = qedProcesses();
afterEach(() => killAll());

async function qed(args: readonly string[], env: Record<string, string> = {}, stdin = '') {
  const client = start(['client', ...args], { env, stdin });
  const exitCode = await client.ended;
  return { out: client.stdout(), exitCode };
}

it('exits with 0 if verified, 1 if rejected, 2 if incomplete and 64 on a usage error', async () => {
  await withTestServer(async ({ url, vkey }) => {
    const env = { QED_ENDPOINT: url, QED_API_KEY: API_KEY, QED_VKEY: vkey };
    const added = await qed(['add'], { ...env, QED_JSON: 'true' }, 'from standard input');
    expect(added.exitCode).toBe(0);
    expect(JSON.parse(added.out)).toMatchObject({ version: 0, verified: true });
    const [rejected, unreachable, wrong] = await Promise.all([
      qed(['get', '--vkey', logTransport({ seed: 2 }).vkey], env),
      qed(['get', '--endpoint', 'http://127.0.0.1:1', '--timeout', '0.1'], env),
      qed(['get', '--nothing'], env),
    ]);
    expect([rejected.exitCode, unreachable.exitCode, wrong.exitCode]).toEqual([1, 2, 64]);
  });
});

it('exits without a stack trace on a broken pipe', () => {
  const command = [process.execPath, ...programArgs('qed'), 'client', 'verify', 'missing.json', '--json'];
  const script = '{ "$@"; echo "exit $?" >&2; } | true';
  const { stderr } = spawnSync('sh', ['-c', script, 'sh', ...command], { encoding: 'utf8' });
  expect(stderr).toBe('exit 64\n');
});
