import { newKey } from '../../testutils/fixtures/recovery.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { add, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { recoverCommand } from './recover.ts';

// The command changes both.
const { title } = process;
const umask = process.umask(0o077);
afterAll(() => {
  process.title = title;
  process.umask(umask);
});

it('prints only the trust file on stdout, and the remaining steps on stderr', () =>
  withTestCluster(async (cluster) => {
    const server = await cluster.start('a');
    await add(server, 'one');
    await cluster.stop(server);
    const key = `-y ${newKey(cluster).logKeyPath}`;
    for (const [flags, code, stdout, stderr] of [
      ['--dry-run', 64, /^$/, /--private-key is required/],
      [`${key} --origin log`, 64, /^$/, /cannot be reused/],
      [`${key} --dry-run`, 0, /^$/, /Cut: size 1.*nothing was changed/s],
      [
        `${key} --revoke --accept-data-loss`,
        0,
        /^log log\/2\+\S+\npast log\+\S+ 1 \S+ revoked\nquorum none\n$/,
        /qed key confirm.*any archive that is no longer used/s,
      ],
    ] as const) {
      const line = `recover -p ${cluster.path}/a --trust ${cluster.path}/log_key.pem.pub ${flags}`;
      const { out, err, exitCode } = await runCommand(recoverCommand, line.split(' '));
      expect(err).toMatch(stderr);
      expect(out).toMatch(stdout);
      expect(exitCode).toBe(code);
    }
  }));
