import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createArchiver } from '../../src/archive/archiver.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openWritable } from '../archive/locations.ts';
import { addAudit } from './audit.ts';

async function archive(directory: string, event: string) {
  const log = signedLog([payloadRequest([event])]);
  const path = join(directory, event);
  const files = await openWritable(path, '--to', {});
  await createArchiver({ source: filesOfLog(log), files, log: log.trust.log, hash }).advance();
  await files.close();
  return { path, vkey: log.signer.vkey };
}

it('keeps the evidence of earlier audits', () =>
  withTempDir(async (directory) => {
    const [{ path, vkey }, fork] = [await archive(directory, 'one'), await archive(directory, 'other')];
    const [earlier, later] = [join(directory, 'evidence.json'), join(directory, 'evidence-2.json')];
    writeFileSync(earlier, 'earlier');
    const args = ['audit', path, '--vkey', vkey, '--compare', fork.path, '--evidence', earlier];
    for (let run = 0; run < 2; run++)
      expect((await runCommand(addAudit, args)).out).toContain(`Evidence is in ${later}.`);
    expect(readFileSync(earlier, 'utf8')).toBe('earlier');
    expect(readFileSync(later, 'utf8')).toContain('split-view');
  }));

it('is incomplete if the state directory cannot be written', () =>
  withTempDir(async (directory) => {
    const { path, vkey } = await archive(directory, 'one');
    const state = join(directory, 'state');
    mkdirSync(state);
    symlinkSync(join(directory, 'missing', 'replica'), join(state, 'replica'));
    const { exitCode, out } = await runCommand(addAudit, [
      'audit',
      path,
      '--vkey',
      vkey,
      '--state-dir',
      state,
    ]);
    expect([exitCode, out]).toEqual([2, expect.stringContaining('store-')]);
  }));

it('prints the verdict and the evidence if their files cannot be written', () =>
  withTempDir(async (directory) => {
    const [{ path, vkey }, fork] = [await archive(directory, 'one'), await archive(directory, 'other')];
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
