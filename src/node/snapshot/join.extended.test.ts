import { joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { expectCopy, erase, grow, joinWith, startArchived } from './join.suite.ts';

it('keeps the last two snapshots in the archive', () =>
  withTestCluster(async (cluster) => {
    const { a, store } = await startArchived(cluster);
    const sizes = () => manifestIn(store)!.snapshots.map(({ size }) => size);
    for (const size of [911, 1_211]) {
      await grow(a, 300);
      await until('the next snapshot', () => sizes().includes(size));
    }
    expect(sizes()).toEqual([911, 1_211]);
    const parts = () => [...store.content.keys()].filter((name) => name.startsWith('state/'));
    await until('the oldest is deleted', () => parts().length === 2);
  }));

it('joins without an archive, and restarts', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a', { segmentLength: 256 });
    await grow(a, 600);
    await erase(a, 5, 590);
    const joined = await joinWith(cluster, 'b', joining(a));
    await cluster.stop(joined.server);
    const { server, outcomes } = await joinWith(cluster, 'b', joining(a));
    expect([joined.outcomes, outcomes]).toEqual([[expect.any(Number)], []]);
    await grow(server, 200);
    await expectCopy(server, a);
  }));
