import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { secret } from '../../testutils/fixtures/replay-inputs.ts';
import { auditCommand } from '../audit/audit.ts';
import { openFiles, openStoreAt } from './locations.ts';
import { type ProcessContext } from '../cli/process-context.ts';

it.each(['gs://bucket/log', 'S3://bucket/log', 's3:/bucket/log', ' s3://bucket', 'file:///mnt', 'nas:/log'])(
  'does not take "%s" for a local directory',
  async (target) => {
    for (const open of [openStoreAt, openFiles])
      await expect(open(target, '--to', {}, {} as ProcessContext)).rejects.toMatchObject({
        code: 'option-malformed',
      });
  },
);

it.each(['./gs://bucket', '/mnt/nas:/log', 'log-2026-01-01T10:00/a'])(
  'opens the directory "%s"',
  async (target) => {
    expect((await openStoreAt(target, '--to')).name).toBe(target);
  },
);

it.each(['--compare', '--state-dir'])('rejects an audit with an empty %s', async (flag) => {
  const { vkey } = signedLog([secret]).signer;
  const { err, exitCode } = await runCommand(auditCommand, ['audit', 'missing', '--vkey', vkey, flag, '']);
  expect(err).toContain(`${flag} is empty`);
  expect(exitCode).toBe(64);
});
