import { readdirSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { LEAF_WORDS } from '../../trees/hyper/leaf.ts';
import { openLeafStore } from './leaf-files.ts';
import { startWorker } from '../../base/workers.ts';

const evaluated = (code: string): Worker => new Worker(code, { eval: true });

it('fails a write when the worker dies and starts a new worker', async () => {
  await withTempDir(async (directory) => {
    const threads = [
      () => evaluated("require('node:worker_threads').parentPort.once('message', () => process.exit())"),
      () => evaluated('throw new Error("no memory")'),
      () => startWorker('leaf-thread', import.meta.url),
    ];
    const files = openLeafStore(
      directory,
      () => undefined,
      { diskMs: 1, stride: LEAF_WORDS },
      () => threads.shift()!(),
    );
    const leaves = new Int32Array(new SharedArrayBuffer(4 * LEAF_WORDS)).fill(7);
    const move = { extents: [], leaves, shadowed: new Int32Array(2), count: 1 };
    await expect(files.write([move])).rejects.toThrow('the leaf writer thread exited');
    await expect(files.write([move])).rejects.toThrow('no memory');
    expect(readdirSync(directory)).toEqual([]);
    const read = new Int32Array(LEAF_WORDS);
    files.read(await files.write([move]), 0, 1, read);
    expect([...read]).toEqual([...leaves]);
    await files.close();
  });
});
