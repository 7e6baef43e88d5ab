// The engine suite on a real etcd.
import { nodesOnEtcd } from '../../../testutils/fixtures/etcd-nodes.ts';
import { etcdMissing, openEtcd } from '../../../testutils/e2e/harness/etcd.ts';
import { engineSuite } from './engine.suite.ts';

if (etcdMissing === undefined)
  engineSuite('etcd', async () => {
    // On a busy disk, an fsync can exceed the client's timeout. This suite never restarts etcd.
    const etcd = await openEtcd('--unsafe-no-fsync');
    return { open: nodesOnEtcd(etcd).open, close: etcd.close };
  });
else it.skip(`the suite on etcd: skipped, ${etcdMissing}`, () => undefined);
