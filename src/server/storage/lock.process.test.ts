// A rejected second open must not release the lock, which only another process can observe.
import { spawnSync } from 'node:child_process';
import { symlink } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { json } from 'node:stream/consumers';
import { Worker } from 'node:worker_threads';
import { programPath } from '../../../testutils/e2e/harness/programs.ts';
import { openSmall } from '../../../testutils/e2e/harness/store-child.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { nodeDisk, openGuarded } from './disk.ts';

const CHILD = programPath('store-child');

it.each([
  ['store', (path: string) => openSmall(path).then((store) => () => store.close())],
  ['lock', (path: string) => nodeDisk.lock(path)],
])('rejects a second opening of a %s under any path, and stays locked', (_name, open) =>
  withTempDir(async (directory) => {
    const path = join(directory, 'db');
    const link = join(directory, 'link');
    const close = await open(path);
    try {
      await symlink(path, link);
      for (const other of [link, relative('.', path), path])
        await expect(open(other)).rejects.toMatchObject({ code: 'store-locked' });
      const { stdout } = spawnSync(process.execPath, [CHILD, 'open', path], { encoding: 'utf8' });
      expect(JSON.parse(stdout)).toMatchObject({ code: 'store-locked' });
    } finally {
      await close();
    }
    await (
      await open(link)
    )();
  }),
);

it('stays locked after rejecting another thread', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'db');
    const open = () => openGuarded(directory, () => openSmall(path));
    const store = await open();
    try {
      const worker = new Worker(CHILD, { argv: ['guarded', path], stdout: true });
      expect(await json(worker.stdout)).toMatchObject({ code: 'store-locked' });
      const { stdout } = spawnSync(process.execPath, [CHILD, 'open', path], { encoding: 'utf8' });
      expect(JSON.parse(stdout)).toMatchObject({ code: 'store-locked' });
    } finally {
      await store.close();
    }
    await (await open()).close();
  }));
