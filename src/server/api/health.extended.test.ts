// Liveness, readiness and the readiness metric of complete servers under faults.
import { join } from 'node:path';
import {
  add,
  codeOf,
  isReady,
  joining,
  probes,
  withTestCluster,
} from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { nodeDisk } from '../storage/disk.ts';

const ready = { livez: 200, readyz: 200, healthcheck: 200, metric: 1 };
const notReady = { livez: 200, readyz: 503, healthcheck: 503, metric: 0 };

it('a leader with a hung fsync steps down and recovers; a node without a quorum is not ready', () =>
  withTestCluster(async (cluster) => {
    let hang = Promise.resolve();
    let release = (): void => undefined;
    const open = nodeDisk.open.bind(nodeDisk);
    nodeDisk.open = async (path) => {
      const file = await open(path);
      if (!path.startsWith(join(cluster.path, 'a'))) return file;
      return { ...file, sync: () => hang.then(() => file.sync()) };
    };
    try {
      const a = await cluster.start('a');
      const b = await cluster.start('b', joining(a));
      const c = await cluster.start('c', joining(a));
      await until(
        'three voters',
        () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
      );
      await until('all are ready', () => [a, b, c].every(isReady));
      await a.node.cluster.admin.transferLeadership('a');
      expect(await probes(a)).toEqual(ready);

      hang = new Promise((resolve) => (release = resolve));
      await add(b, 'first');
      await until('a detects the stall', () => codeOf(a) === 'store-stalled');
      expect(await probes(a)).toEqual(notReady);
      expect(await add(a, 'rejected')).toEqual({ status: 503, code: 'store-stalled' });
      await until('another node leads', () => [b, c].some(({ node }) => node.cluster.status().isLeader));
      expect(await add(b, 'second')).toEqual({ status: 201 });

      release();
      await until('a recovers', () => isReady(a));
      expect(await add(a, 'third')).toEqual({ status: 201 });

      for (const peer of ['b', 'c']) a.node.cluster.admin.setFault(peer, { cutTo: true, cutFrom: true });
      await until('a has no leader', () => codeOf(a) === 'no-leader');
      expect(await probes(a)).toEqual(notReady);
    } finally {
      release();
      nodeDisk.open = open;
    }
  }));
