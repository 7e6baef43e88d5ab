import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { add, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { setRetention } from '../../administration/retention/service.ts';

it('expires no archived payload while the clock of the leader is ahead of the cluster', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    let leaderAhead = 0;
    let allAhead = 0;
    const now = () => Date.now() + allAhead;
    const options = { archive: { store, everyMs: 50 } };
    const leader = await start('a', { ...options, now: () => now() + leaderAhead });
    const follower = await start('b', { ...options, ...joining(leader), now });
    await setRetention(leader.node, { lifetimeMs: 36e5 });
    expect((await add(follower, 'unexpired')).status).toBe(201);
    await until('it is archived', () => storeContains(store, 'unexpired'));
    leaderAhead = 20 * 36e5;
    expect(await leader.node.expiryCutoff()).toBeLessThan(Date.now());
    expect(storeContains(store, 'unexpired')).toBe(true);
    [leaderAhead, allAhead] = [0, leaderAhead];
    await until('it expires once the clocks agree', () => !storeContains(store, 'unexpired'));
  }));

it('continues in a new epoch on the next leader', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    const options = { archive: { store, everyMs: 20 } };
    const a = await start('a', options);
    await add(a, 'first');
    await until('it is archived', () => storeContains(store, 'first'));
    const { epoch, floor } = manifestIn(store)!;
    const b = await start('b', { ...options, ...joining(a) });
    await until('b leads', async () => {
      await a.node.cluster.admin.transferLeadership('b').catch(() => undefined);
      return b.node.cluster.status().isLeader;
    });
    await until('b has taken over', () => manifestIn(store)!.epoch > epoch);
    await add(b, 'second');
    await until('it is archived', () => storeContains(store, 'second'));
    expect(await a.node.archiveFloor.read()).toBeGreaterThan(floor);
  }));

it('tells a log whose archive a recovery has taken over to stop, and not to archive elsewhere', () =>
  withTestCluster(async (cluster) => {
    const store = memoryObjectStore();
    const options = { archive: { store, everyMs: 20 } };
    const a = await cluster.start('a', options);
    await add(a, 'first');
    await until('it is archived', () => storeContains(store, 'first'));
    await cluster.stop(a);
    await cluster.copy('a');
    await recoverIn(cluster, 'a.copy', { acceptsDataLoss: true, archive: store });
    await expect(cluster.start('a', options)).rejects.toMatchObject({
      code: 'archive-foreign',
      hint: expect.stringMatching(
        /^A recovery has taken over.*Stop this node.*Do not archive elsewhere/,
      ) as unknown,
    });
  }));
