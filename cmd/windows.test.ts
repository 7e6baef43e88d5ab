// The client commands on Windows, which is simulated everywhere but in the workflow's Windows job.
import fs from 'node:fs';
import { join } from 'node:path';
import { tryLock } from '../src/server/archive/store/untrusted-paths.ts';
import { writeFileAtomic, writeFileAtomicSync } from '../src/core/base/atomic-file.ts';
import { createTemporaryDirectory } from '../src/server/storage/temporary-directory.ts';
import { qedIn, tar } from '../testutils/compatibility/commands.ts';
import { systemError, useWindows } from '../testutils/fakes/windows.ts';
import { API_KEY, withMemoryServer } from '../testutils/fixtures/memory-server.ts';
import { runQed } from '../testutils/fixtures/run-client.ts';
import { withTempDir } from '../testutils/fixtures/temp.ts';
import { readTrust } from './cli/trust-flag.ts';

const FIXTURE = join(import.meta.dirname, '../testutils/compatibility/1.0.0.tar.gz');

useWindows();

/** What an auditor receives: an archive, saved proofs and the trust file. */
function withAuditFiles(work: (directory: string) => Promise<void>): Promise<void> {
  return withTempDir(async (directory) => {
    // GNU tar would take a drive letter for the name of a host.
    fs.copyFileSync(FIXTURE, join(directory, 'files.tar.gz'));
    await tar(directory, '-xzf', 'files.tar.gz', 'archive', 'proofs', 'trust.txt');
    await work(directory);
  });
}

it('adds, imports and searches events, and verifies the export', () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    async function qed(...args: string[]): Promise<string> {
      const ran = await runQed([...args, '-e', url, '--trust', vkey, '-k', API_KEY], {
        configHome: directory,
      });
      expect(ran).toEqual({ ...ran, exitCode: 0 });
      return ran.out;
    }
    const input = join(directory, 'my events.txt');
    const saved = join(directory, 'export.ndjson');
    fs.writeFileSync(input, 'alice pays\r\nbob pays\r\n');
    await qed('add', 'carol pays');
    await qed('import', input);
    expect(await qed('client', 'membership', '--event', 'alice pays')).toContain('Exists: true');
    await qed('search', 'pays', '--save', saved);
    expect(await qed('verify', saved)).toContain('Events: 3');
  }));

it('audits an archive, and resumes from the state directory', () =>
  withAuditFiles(async (directory) => {
    const audit = 'audit ./archive --state-dir ./audited --save ./checkpoint --report ./audit.html';
    expect(await qedIn(directory, audit)).toContain('Verify: OK');
    expect(await qedIn(directory, audit)).toContain('Verify: OK');
  }));

it.each(['utf8', 'utf16le'] as const)(
  'compares a checkpoint in %s with a byte order mark and CRLF',
  (encoding) =>
    withAuditFiles(async (directory) => {
      await qedIn(directory, 'audit ./archive --save ./checkpoint');
      const path = join(directory, 'checkpoint');
      const text = `\ufeff${fs.readFileSync(path, 'utf8').replaceAll('\n', '\r\n')}`;
      const compare = () => qedIn(directory, 'audit ./archive --compare ./checkpoint');
      fs.writeFileSync(path, text, encoding);
      expect(await compare()).toContain('Verify: OK');
      fs.writeFileSync(path, text.replace('\n', '\n1'), encoding);
      await expect(compare()).rejects.toThrow('signature-invalid');
    }),
);

it('does not call a checkpoint a failed proof', () =>
  withAuditFiles(async (directory) => {
    await qedIn(directory, 'audit ./archive --save ./checkpoint');
    await expect(qedIn(directory, 'verify ./checkpoint')).rejects.toThrow(/exited with 64: .*--compare/s);
  }));

it('copies an archive, and searches the copy', () =>
  withAuditFiles(async (directory) => {
    const locations = ['--from', join(directory, 'archive'), '--to', join(directory, 'copy')];
    const copied = await runQed(['archive', 'copy', ...locations, '--trust', join(directory, 'trust.txt')]);
    expect(copied).toEqual({ ...copied, exitCode: 0 });
    expect(await qedIn(directory, 'search login --count --from ./copy')).toBe('2');
  }));

it('gives the lock of an archive to one writer at a time', () =>
  withTempDir(async (directory) => {
    const path = join(directory, '.lock');
    for (let turn = 0; turn < 2; turn++) {
      const unlock = await tryLock(path);
      expect(await tryLock(path)).toBeUndefined();
      await unlock!();
    }
  }));

it.each(['utf8', 'utf16le'] as const)(
  'reads a trust file in %s with a byte order mark and CRLF',
  (encoding) =>
    withAuditFiles(async (directory) => {
      const path = join(directory, 'trust.txt');
      const vkey = fs.readFileSync(path, 'utf8').trim();
      fs.writeFileSync(path, `\ufefflog ${vkey}\r\nquorum none\r\n`, encoding);
      expect(readTrust(path).log).toEqual(readTrust(vkey).log);
      return Promise.resolve();
    }),
);

it.each([writeFileAtomic, writeFileAtomicSync])('%p waits for a reader to close the file', (write) =>
  withTempDir(async (directory) => {
    jest.spyOn(fs.promises, 'rename').mockRejectedValueOnce(systemError('EPERM'));
    jest.spyOn(fs, 'renameSync').mockImplementationOnce(() => {
      throw systemError('EPERM');
    });
    const path = join(directory, 'heads.json');
    await Promise.resolve().then(() => write(path, 'new'));
    expect(fs.readFileSync(path, 'utf8')).toBe('new');
  }),
);

it('does not exit as after a failed verification if Ctrl-C finds temporary files open', async () => {
  const { remove } = await createTemporaryDirectory();
  const exit = jest.spyOn(process, 'exit').mockReturnValue(undefined as never);
  jest.spyOn(process, 'kill').mockReturnValue(true);
  // Jest listens too.
  jest.spyOn(process, 'listenerCount').mockReturnValue(1);
  jest.spyOn(fs, 'rmSync').mockImplementationOnce(() => {
    throw systemError('EBUSY');
  });
  try {
    process.listeners('SIGINT').at(-1)!('SIGINT');
    expect(exit).toHaveBeenCalledWith(130);
  } finally {
    await remove();
  }
});
