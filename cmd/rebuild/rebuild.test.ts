import { join } from 'node:path';
import { takeRebuildRequest } from '../../src/node/startup/rebuild.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { withTestCluster } from '../../testutils/fixtures/servers.ts';
import { addRebuild } from './rebuild.ts';

it('applies to one start, and only to a data directory', () =>
  withTestCluster(async (cluster) => {
    await cluster.start('a');
    const path = join(cluster.path, 'a');
    expect((await runCommand(addRebuild, ['rebuild', '-p', cluster.path])).exitCode).toBe(64);
    expect(await takeRebuildRequest(path)).toBe(false);
    expect((await runCommand(addRebuild, ['rebuild', '-p', path])).exitCode).toBe(0);
    expect([await takeRebuildRequest(path), await takeRebuildRequest(path)]).toEqual([true, false]);
  }));
