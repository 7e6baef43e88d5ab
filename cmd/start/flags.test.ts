import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readNodeOptions, type StartFlags } from './flags.ts';

it.each([
  ['disk/data', 'link'],
  ['link/data', 'disk'],
])('rejects --path %s inside --raftpath %s through a symbolic link', async (path, raftpath) => {
  const root = await mkdtemp(join(tmpdir(), 'qed-flags-'));
  try {
    await mkdir(join(root, 'disk'));
    await symlink('disk', join(root, 'link'));
    const flags = { path: join(root, path), raftpath: join(root, raftpath) } as StartFlags;
    await expect(readNodeOptions(flags)).rejects.toThrow('must not be or contain the data directory');
  } finally {
    await rm(root, { recursive: true });
  }
});
