import { mkdtemp, readdir, realpath, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { itUnless, optional } from '../../../../testutils/fixtures/prerequisites.ts';
import { whyNoTmpfs, withTmpfs } from '../../../../testutils/fixtures/tmpfs.ts';
import { isNewLog } from '../../consensus/embedded/cluster.ts';
import { checkOnlyWal } from './data-directory.ts';
import { setAside } from './rebuild.ts';

let path: string;
beforeEach(async () => {
  path = await realpath(await mkdtemp(join(tmpdir(), 'qed-rebuild-')));
});
afterEach(() => rm(path, { recursive: true }));

const noTmpfs = whyNoTmpfs();
itUnless(noTmpfs && optional(noTmpfs))('moves a WAL on a mount point into a subdirectory, repeatedly', () =>
  withTmpfs('100m', async ({ path: raftPath }) => {
    const segment = '0000000000000001.wal';
    const runs = {
      'set-aside-1970-01-01T00-00-00-000Z': () => setAside({ path, raftPath }, 0),
      'set-aside-1970-01-01T00-00-00-001Z': () => setAside({ path, raftPath }, 1),
    };
    for (const [name, run] of Object.entries(runs)) {
      await writeFile(join(raftPath, segment), 'corrupt');
      await run();
      expect(await readdir(join(raftPath, name))).toContain(segment);
      await checkOnlyWal(raftPath);
      expect(await isNewLog(raftPath)).toBe(true);
    }
  }),
);
