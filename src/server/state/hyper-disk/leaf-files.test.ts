import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { LEAF_WORDS } from '../../../core/trees/hyper/leaf.ts';
import { openLeafStore } from './leaf-files.ts';

it('writes the file itself if the thread fails', async () => {
  await withTempDir(async (directory) => {
    const files = openLeafStore(
      directory,
      () => undefined,
      { diskMs: 1, stride: LEAF_WORDS },
      () => Promise.resolve(undefined),
    );
    const leaves = new Int32Array(new SharedArrayBuffer(4 * LEAF_WORDS)).fill(7);
    const move = { extents: [], leaves, shadowed: new Int32Array(2), count: 1 };
    const read = new Int32Array(LEAF_WORDS);
    files.read(await files.write([move]), 0, 1, read);
    expect([...read]).toEqual([...leaves]);
    files.close();
  });
});
