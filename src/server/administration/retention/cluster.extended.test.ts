// Expiry on both engines, and erasure while a node is down.
import { etcdMissing, openEtcd } from '../../../../testutils/e2e/harness/etcd.ts';
import { isReady, withTestCluster, add, joining } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { setRetention } from './service.ts';
import { itUnless } from '../../../../testutils/fixtures/prerequisites.ts';
import { addRandom, expireAndJoin, nodesWith } from './cluster.suite.ts';
import { eraseCommand } from '../../../../cmd/erase/erase.ts';
import { runCommand } from '../../../../testutils/fixtures/run-client.ts';

it('expires payloads but no erasures, so that new nodes can join', () => withTestCluster(expireAndJoin));

itUnless(etcdMissing)('does the same on etcd', () =>
  withTestCluster(async (cluster) => {
    const etcd = await openEtcd();
    try {
      await expireAndJoin(cluster, etcd);
    } finally {
      await etcd.close();
    }
  }),
);

itUnless(etcdMissing)('keeps payloads whose hold a restored etcd has lost', () =>
  withTestCluster(async (cluster) => {
    const etcd = await openEtcd();
    try {
      let behindMs = 2 * SKEW_MS;
      const options = {
        engine: 'etcd' as const,
        etcd: { endpoints: [etcd.url], prefix: 'qed' },
        now: () => Date.now() - behindMs,
      };
      const a = await cluster.start('a', options);
      const b = await cluster.start('b', options);
      const c = await cluster.start('c', options);
      await until('all are ready', () => [a, b, c].every(isReady));
      await setRetention(a.node, { lifetimeMs: 1_000 });
      const held = await addRandom(c);
      await until('it is in a segment', () => nodesWith(cluster, held, 'segments') === 'abc');
      await cluster.stop(c);
      const restoreSnapshot = etcd.snapshot();
      await setRetention(a.node, { hold: true });
      await cluster.stop(a, b);
      await restoreSnapshot();
      const stale = await cluster.start('c', options);
      await stale.node.reader.linearize();
      behindMs = 0;
      const isDeleted = () => nodesWith(cluster, held, 'segments') !== 'abc';
      await until('c attempts expiry', async () => {
        const metrics = await fetch(`http://${stale.addresses.metricsAddr}/metrics`);
        return isDeleted() || /^qed_purge_failing 1/m.test(await metrics.text());
      });
      expect(isDeleted()).toBe(false);
      await cluster.stop(stale);
    } finally {
      await etcd.close();
    }
  }),
);

it('erases a payload from all files on all nodes, including one that was down', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', joining(a));
    await until(
      'all are voters',
      () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
    );
    // A node that is still catching up could receive the payloads outside its Raft log.
    await until('all are ready', () => [a, b, c].every(isReady));
    const secret = await addRandom(b);
    const other = await addRandom(c);
    for (const folder of ['raft', 'segments'])
      await until(`it is in ${folder}`, () => nodesWith(cluster, secret, folder) === 'abc');
    await cluster.stop(c);
    const words = ['erase', '--version', '0', '--reason', 'on request', '-k', 'key-of-the-operator', '-e'];
    expect((await runCommand(eraseCommand, [...words, b.addresses.httpAddr!])).out).toContain(
      'as recorded in event 2',
    );
    await until('running nodes remove the payload', () => nodesWith(cluster, secret) === 'c');
    const again = await cluster.start('c');
    await until('all nodes remove the payload', () => nodesWith(cluster, secret) === '');
    expect(nodesWith(cluster, other)).toBe('abc');
    for (const { node } of [a, b, again]) {
      const { entries } = (await node.reader.list({ from: 0, limit: 2, detail: 'payloads' })).proof;
      expect(entries.map(({ erasedBy, payload }) => erasedBy ?? payload?.length)).toEqual([2, 20_000]);
    }
    await until('c is ready', () => isReady(again));
    expect((await add(again, 'later')).status).toBe(201);
  }));
