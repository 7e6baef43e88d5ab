import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TreeStore } from './tree-store.ts';

it('keeps the backlog of a small tree short, however long the log is', async () => {
  await withTempDir(async (path) => {
    const store = new TreeStore({
      hash,
      path,
      latestWins: true,
      memory: Infinity,
      tuning: { movedLeaves: 1, imageAfter: [100, 1e6], imageAtClose: 0, diskMs: 1e3, retryMs: 0 },
      persist: () => Promise.resolve(),
      onFailure: () => undefined,
    });
    for (const size of [10_000_000, 10_000_100]) {
      const latest = { versions: Float64Array.of(size - 1), counts: Float64Array.of(1) };
      store.tree.stageLatest(new Uint8Array(32), latest, size);
      store.tree.commit();
      await until(`an image has ${size} versions`, async () => {
        await store.maintain();
        return store.imagedSize === size;
      });
    }
    await store.stop();
    expect(store.imagedSize).toBe(10_000_100);
  });
});
