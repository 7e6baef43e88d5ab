import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { takeRebuildRequest } from '../../src/server/runtime/startup/rebuild.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { joining, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { rebuildCommand } from './rebuild.ts';
import { loggerTo } from '../../testutils/fixtures/silent-logger.ts';

it('applies to one start, and only to a data directory', () =>
  withTestCluster(async (cluster) => {
    await cluster.start('a');
    const path = join(cluster.path, 'a');
    expect((await runCommand(rebuildCommand, ['rebuild', '-p', cluster.path])).exitCode).toBe(64);
    expect(await takeRebuildRequest(path, true)).toBe(false);
    expect((await runCommand(rebuildCommand, ['rebuild', '-p', path])).exitCode).toBe(0);
    // A start without --join-addr does not count.
    expect(await takeRebuildRequest(path, false)).toBe(true);
    expect([await takeRebuildRequest(path, true), await takeRebuildRequest(path, true)]).toEqual([
      true,
      false,
    ]);
  }));

it(
  'deletes the old data once the node has caught up, also after a restart',
  () =>
    withTestCluster(async (cluster) => {
      const a = await cluster.start('a');
      const b = await cluster.start('b', joining(a));
      await until('b votes', () => b.node.cluster.members().filter(({ isVoter }) => isVoter).length === 2);
      await cluster.stop(a, b);
      const path = join(cluster.path, 'b');
      for (const prefix of ['db.', 'segments.', 'raft.', 'raft/', 'other.'])
        mkdirSync(join(path, `${prefix}set-aside-1970-01-01T00-00-00-000Z`));
      const remaining = () =>
        [...readdirSync(path), ...readdirSync(join(path, 'raft'))].filter((name) =>
          name.includes('set-aside'),
        );

      await cluster.stop(await cluster.start('b'));
      expect(remaining()).toHaveLength(5);

      const events: string[] = [];
      await Promise.all([
        cluster.start('a'),
        cluster.start('b', { logger: loggerTo((line) => events.push(line)) }),
      ]);
      await until('the old data is deleted', () => events.join().includes('the rebuild is complete'));
      expect(remaining()).toEqual([expect.stringMatching(/^other/)]);
    }),
  40_000,
);
