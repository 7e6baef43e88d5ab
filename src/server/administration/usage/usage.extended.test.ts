import { add, isReady, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { failToAppend, logged, post } from './usage.suite.ts';

it(
  'logs membership changes with their credential, and still makes them if appends fail',
  () =>
    withTestCluster(async ({ start }) => {
      const a = await start('a');
      const b = await start('b', joining(a));
      await add(a, 'first');
      expect(a.node.reader.version).toBe(0);
      const c = await start('c', joining(a));
      await until(
        'all are voters',
        () => [b, c].every(isReady) && a.node.cluster.members().every(({ isVoter }) => isVoter),
      );
      // A removal is refused until the remaining members are connected.
      const change = ({ addresses }: typeof a, path: string, body: { readonly nodeId?: string }) =>
        until(`${path} succeeds`, async () => (await post(addresses.mgmtAddr, path, body)).ok, 10_000);
      await change(a, '/transfer-leadership', { nodeId: 'a' });
      await change(a, '/transfer-leadership', { nodeId: 'b' });
      await change(c, '/leave', {});
      await change(b, '/leave', { nodeId: 'a' });
      expect((await post(b.addresses.mgmtAddr, '/leave', {})).ok).toBe(false);
      Object.assign(b.node.writer, { addSystemEvent: failToAppend });
      await start('d', joining(b));
      expect((await post(b.addresses.mgmtAddr, '/leave', { nodeId: 'd' })).status).toBe(200);
      const writer = 'local:default';
      expect(logged(b.node, KIND.membership)).toMatchObject([
        { action: 'join', nodeId: 'c', writer },
        { action: 'transfer', nodeId: 'b', writer },
        { action: 'leave', nodeId: 'c', writer },
        { action: 'remove', nodeId: 'a', writer },
      ]);
    }),
  40_000,
);
