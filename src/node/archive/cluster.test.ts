import { memoryFiles } from '../../../testutils/fakes/memory-files.ts';
import { add, joining, withTestCluster, codeOf } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { SYNC_STATE } from '../../archive/sync-state.ts';
import { setRetention } from '../../features/retention/service.ts';

it('expires no archived payload while the clock of the leader is ahead of the cluster', () =>
  withTestCluster(async ({ start }) => {
    const files = memoryFiles();
    let [leaderAhead, allAhead, stateReads] = [0, 0, 0];
    const now = () => Date.now() + allAhead;
    const get: typeof files.get = (path, ...rest) => {
      if (path === SYNC_STATE) stateReads += 1;
      return files.get(path, ...rest);
    };
    const archive = { files: { ...files, get }, everyMs: 50 };
    const leader = await start('a', { storeEvents: true, archive, now: () => now() + leaderAhead });
    const follower = await start('b', { storeEvents: true, ...joining(leader), now });
    await setRetention(leader.node, { lifetimeMs: 36e5 });
    const has = (text: string) =>
      [...files.content.values()].some((bytes) => Buffer.from(bytes).includes(text));
    expect((await add(follower, 'unexpired')).status).toBe(201);
    await until('it is archived', () => has('unexpired'));
    leaderAhead = 20 * 36e5;
    stateReads = 0;
    // Each attempt to expire payloads reads the state.
    await until('expiry was attempted', () => stateReads > 3 || !has('unexpired'));
    expect(has('unexpired')).toBe(true);
    [leaderAhead, allAhead] = [0, leaderAhead];
    await until('it expires once the clocks agree', () => !has('unexpired'));
  }));

it('prevents a rolled-back node from signing a fork', () =>
  withTestCluster(async ({ start, stop, copy, restore }) => {
    const archive = { files: memoryFiles(), everyMs: 50 };
    async function appendOnce(event: string): Promise<void> {
      const server = await start('a', { archive });
      expect(await add(server, event)).toEqual({ status: 201 });
      await stop(server);
    }
    await appendOnce('one');
    await copy('a');
    await appendOnce('payment 1');
    await restore('a');
    const server = await start('a', { archive });
    await until('the rollback is detected', () => codeOf(server) === 'head-rollback');
    expect((await add(server, 'payment 2')).code).toBe('head-rollback');
  }));
