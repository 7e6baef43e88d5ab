import { isReady, joining, OPERATOR_KEY, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { type Server } from '../../server/api/server.ts';
import { createClient } from '../index-node.ts';

it('records an event once across a change of leader and a restart of a node', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', joining(a));
    await until(
      'all are voters',
      () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
    );
    await until('all are ready', () => [a, b, c].every(isReady));
    const record = ({ addresses, node }: Server) =>
      createClient({
        endpoints: [`http://${addresses.httpAddr}`],
        discover: false,
        trust: node.identity.signer.vkey,
        apiKey: OPERATOR_KEY,
        timeoutMs: 60_000,
      }).record({ action: 'refund', actor: { id: 'u' } }, { idempotencyKey: 'order-1' });
    const { version, eventDigest } = await record(a);
    await cluster.stop(a);
    expect(await record(b)).toMatchObject({ version, eventDigest, verified: true });
    expect(await record(await cluster.start('a'))).toMatchObject({ version, eventDigest, verified: true });
  }));
