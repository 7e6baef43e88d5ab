import { cpSync, existsSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { Log, onDisk } from './open-index.suite.ts';

it('continues chains after eviction, from an older image, and after rebuilding a corrupt one', async () => {
  await withTempDir(async (dir) => {
    const path = join(dir, 'hyper');
    const older = join(dir, 'older');
    const log = new Log();
    const first = await log.open(onDisk(path));
    await log.append(first, 12);
    expect(Math.min(first.index.tree.filed, first.hyper.filed)).toBeGreaterThan(3_000);
    await first.close();
    cpSync(path, older, { recursive: true });
    async function reopen(at: string): Promise<unknown> {
      const trees = await log.open(onDisk(at));
      await log.append(trees, 1);
      await trees.close();
      return [log.replayed, log.problems];
    }
    expect(await reopen(path)).toEqual([0, []]);
    expect(await reopen(older)).toEqual([1_000, []]);
    truncateSync(join(older, 'index/image'), 1_000);
    expect(await reopen(older)).toMatchObject([14_000, [{ aside: join(older, 'index/image.damaged') }]]);
    expect(existsSync(join(older, 'image.damaged'))).toBe(false);
  });
});
