import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { add, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { addRecover } from './recover.ts';

// The command changes both.
const { title } = process;
const umask = process.umask(0o077);
afterAll(() => {
  process.title = title;
  process.umask(umask);
});

it('recovers only if data loss is accepted and every check has passed', () =>
  withTestCluster(async ({ path, start, stop }) => {
    const server = await start('a');
    await add(server, 'one');
    await stop(server);
    for (const [flags, code, text] of [
      ['--json', 64, '--accept-data-loss is required'],
      ['--dry-run', 0, 'Dry run.'],
      [`--accept-data-loss --archive ${path}/missing`, 2, 'Not recovered'],
      ['--accept-data-loss', 0, 'Recovered.'],
    ] as const) {
      const line = `recover -p ${path}/a -y ${path}/log_key.pem ${flags}`;
      const { out, err, exitCode } = await runCommand(addRecover, line.split(' '));
      expect(out + err).toContain(text);
      expect(exitCode).toBe(code);
    }
  }));
