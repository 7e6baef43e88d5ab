import { lstat, mkdir, mkdtemp, readdir, realpath, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setAside } from './rebuild.ts';

let path: string;
beforeEach(async () => {
  path = await realpath(await mkdtemp(join(tmpdir(), 'qed-rebuild-')));
});
afterEach(() => rm(path, { recursive: true }));

it('keeps a symbolic link, and renames its target', async () => {
  const link = join(path, 'raft');
  const target = join(path, 'fast', 'wal');
  await mkdir(target, { recursive: true });
  await writeFile(join(target, 'old.wal'), '');
  await symlink(target, link);
  await setAside({ path, raftPath: link }, 0);
  expect((await lstat(link)).isSymbolicLink()).toBe(true);
  expect(await readdir(link)).toEqual([]);
  expect(await readdir(`${target}.set-aside-1970-01-01T00-00-00-000Z`)).toContain('old.wal');
});
