import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { hyperInMemory } from './in-memory.ts';
import { Log, onDisk } from './open-index.suite.ts';

it('rejects stored headers with a wrong link or label, and opens without headers', async () => {
  await withTempDir(async (dir) => {
    const log = new Log();
    await log.append(await log.open(hyperInMemory), 1);
    const last = log.headers.at(-1)!;
    for (const [back, message] of [
      [2, 'the links of version 999'],
      [30, 'the digest in entry 999'],
    ] as const) {
      last[last.length - back]! ^= 1;
      await expect(log.open(onDisk(join(dir, 'full')))).rejects.toThrow(
        `the label index does not match ${message}`,
      );
      last[last.length - back]! ^= 1;
    }
    expect((await log.open(hyperInMemory)).index.root).toEqual(log.reference.root);
    const trees = await log.open(onDisk(join(dir, 'public')), false);
    await trees.close();
    expect([trees.hyper.size, trees.index.tree.size, readdirSync(join(dir, 'public'))]).toEqual([
      1_000,
      0,
      ['image'],
    ]);
  });
});
