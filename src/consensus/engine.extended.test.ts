// The engine suite on a real etcd.
import { nodesOnEtcd } from '../../testutils/fixtures/etcd-nodes.ts';
import { etcdMissing, openEtcd } from '../../testutils/e2e/harness/etcd.ts';
import { engineSuite } from './engine.suite.ts';

if (etcdMissing === undefined)
  engineSuite('etcd', async () => {
    const etcd = await openEtcd();
    return { open: nodesOnEtcd(etcd).open, close: etcd.close };
  });
else it.skip(`the suite on etcd: skipped, ${etcdMissing}`, () => undefined);
