import { join } from 'node:path';
import { createArchiver } from '../src/archive/archiver.ts';
import { nativeHash as hash } from '../src/crypto/hash-node.ts';
import { filesOfLog } from '../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../testutils/fixtures/records.ts';
import { runCommand } from '../testutils/fixtures/run-client.ts';
import { signedLog } from '../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../testutils/fixtures/temp.ts';
import { openWritable } from './archive/locations.ts';
import { addAudit } from './audit.ts';

it('prints the verdict and the evidence if their files cannot be written', () =>
  withTempDir(async (directory) => {
    async function archive(event: string) {
      const log = signedLog([payloadRequest([event])]);
      const path = join(directory, event);
      const files = await openWritable(path, '--to', {});
      await createArchiver({ source: filesOfLog(log), files, log: log.trust.log, hash }).advance();
      await files.close();
      return { path, vkey: log.signer.vkey };
    }
    const [{ path, vkey }, fork] = [await archive('one'), await archive('other')];
    const missing = join(directory, 'missing', 'file');
    const args = ['audit', path, '--vkey', vkey, '--report', missing, '--evidence', missing];

    const failed = await runCommand(addAudit, [...args, '--compare', fork.path]);
    expect(failed.exitCode).toBe(1);
    expect(failed.out).toContain('Failed');
    expect(failed.out).not.toContain('Evidence is in');
    expect(failed.err).toContain('split-view');

    const verified = await runCommand(addAudit, args);
    expect(verified.exitCode).toBe(2);
    expect(verified.out).toContain('Verified');
    expect(verified.err).toContain('--report');
  }));
