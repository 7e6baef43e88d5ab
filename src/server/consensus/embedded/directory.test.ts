// Opening a single-node log in a real directory.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { openSingleNode } from '../../../../testutils/fixtures/engine-cluster.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';

it('rejects a second open in the same process', () =>
  withTempDir(async (directory) => {
    const log = await openSingleNode(directory);
    await expect(openSingleNode(directory)).rejects.toMatchObject({ code: 'store-locked' });
    await log.close();
    await (await openSingleNode(directory)).close();
  }));

it('reports a path that is not a directory', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'file');
    writeFileSync(path, '');
    const log = openSingleNode(path);
    await expect(log).rejects.toThrow(`cannot open the log in ${path}`);
  }));
