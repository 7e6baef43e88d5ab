// Complete servers, of which one was down while another was replaced.
import { joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { filesContaining } from '../../../testutils/fixtures/files-containing.ts';
import { loggerTo } from '../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { erase } from '../runtime/snapshot/join.suite.ts';
import { addWithRetry, manage, startThree } from './cluster.suite.ts';

it('elects a member whose join it has missed, catches up from it, and reports no stranger', () =>
  withTestCluster(async (cluster) => {
    const [a, b, before] = await startThree(cluster);
    await cluster.stop(before);
    const d = await cluster.start('d', joining(a));
    await until('d votes', () => d.node.cluster.members()[3]?.isVoter === true);
    await until('a is removed', async () => {
      await manage(d, '/leave', { nodeId: 'a' });
      return d.node.cluster.members().length === 3;
    });
    // The purge of an erased payload compacts the replicated log, so c needs the state of d.
    await addWithRetry([d], 'to be erased');
    await erase(d, d.node.reader.version!);
    await until(
      'd has purged',
      () => filesContaining(`${cluster.path}/d`, Buffer.from('to be erased')).length === 0,
    );
    await cluster.stop(a, b);

    const logged: string[] = [];
    const c = await cluster.start('c', { logger: loggerTo((line) => logged.push(line)) });
    await addWithRetry([c], 'afterwards');
    expect(logged.join()).toContain('caught up with the others');
    expect(c.node.cluster.peers().map(({ nodeId }) => nodeId)).toEqual(['b', 'd']);
    expect(c.node.cluster.strangers!()).toEqual([]);
  }));
