import { lstat, mkdir, mkdtemp, readdir, realpath, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setAsideEngine } from '../startup/engine-migration.ts';
import { setAside } from './rebuild.ts';

let path: string;
beforeEach(async () => {
  path = await realpath(await mkdtemp(join(tmpdir(), 'qed-rebuild-')));
});
afterEach(() => rm(path, { recursive: true }));

it.each([
  ['a rebuild', 'set-aside', (raftPath: string) => setAside({ path, raftPath }, 0)],
  ['an engine move', 'moved', (raftPath: string) => setAsideEngine(raftPath, 0)],
])('%s keeps a symbolic link, and renames its target', async (_, suffix, run) => {
  const [link, target] = [join(path, 'raft'), join(path, 'fast', 'wal')];
  await mkdir(target, { recursive: true });
  await writeFile(join(target, 'old.wal'), '');
  await symlink(target, link);
  await run(link);
  expect((await lstat(link)).isSymbolicLink()).toBe(true);
  expect(await readdir(link)).toEqual([]);
  expect(await readdir(`${target}.${suffix}-1970-01-01T00-00-00-000Z`)).toContain('old.wal');
});
