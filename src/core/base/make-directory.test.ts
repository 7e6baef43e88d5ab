import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { itUnless, optional } from '../../../testutils/fixtures/prerequisites.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { makeDirectory, makeDirectorySync } from './make-directory.ts';

it('creates missing parents and returns the topmost one', async () => {
  await withTempDir(async (path) => {
    expect(await makeDirectory(join(path, 'a/b/c'))).toBe(join(path, 'a'));
    expect(await makeDirectory(join(path, 'a/b/d'))).toBe(join(path, 'a/b/d'));
    expect(await makeDirectory(join(path, 'a/b/d'))).toBeUndefined();
    writeFileSync(join(path, 'file'), '');
    await expect(makeDirectory(join(path, 'file'))).rejects.toMatchObject({ code: 'EEXIST' });
    await expect(makeDirectory(join(path, 'file/a'))).rejects.toMatchObject({ code: 'ENOTDIR' });
  });
});

it('creates missing parents synchronously', () =>
  withTempDir(async (path) => {
    for (const name of ['a/b/c', 'a/b']) makeDirectorySync(join(path, name));
    expect(await makeDirectory(join(path, 'a/b/c'))).toBeUndefined();
    writeFileSync(join(path, 'file'), '');
    expect(() => makeDirectorySync(join(path, 'file'))).toThrow('EEXIST');
    // The code depends on the version of Node.
    expect(() => makeDirectorySync(join(path, 'file/a'))).toThrow(/ENOTDIR|EEXIST/);
  }));

it('creates siblings concurrently under a missing parent', async () => {
  await withTempDir(async (path) => {
    const names = Array.from({ length: 200 }, (_, at) => join(path, `${at >> 3}/above/${at}`));
    const making: Promise<unknown>[] = [];
    for (const name of names) {
      making.push(makeDirectory(name));
      // Staggers the calls.
      await new Promise((resolve) => setImmediate(resolve));
    }
    await Promise.all(making);
    expect(names.filter((name) => !existsSync(name))).toEqual([]);
  });
});

const itOnLinux = itUnless(process.platform !== 'linux' && optional('/proc needs Linux'));

itOnLinux('ends where the system makes no directories', async () => {
  await expect(makeDirectory('/proc/qed/data')).rejects.toMatchObject({ code: 'ENOENT' });
  expect(() => makeDirectorySync('/proc/qed/data')).toThrow('ENOENT');
});
