import { joining, OPERATOR_KEY, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { createClient } from '../../../client/client.ts';
import { type Server } from '../../api/server.ts';

it('works on a node that joined later, and after a restart', () =>
  withTestCluster(async (cluster) => {
    const connect = ({ addresses, node }: Server) =>
      createClient({
        endpoints: [`http://${addresses.httpAddr}`],
        trust: node.identity.signer.vkey,
        apiKey: OPERATOR_KEY,
        discover: false,
        tenant: 'acme',
      });
    const first = await cluster.start('a');
    await connect(first).add('a', { labels: ['actor:alice'], tenant: 'acme' });
    await cluster.stop(first);
    const restarted = await cluster.start('a');
    for (const server of [restarted, await cluster.start('b', joining(restarted))])
      await until('it is suggested', async () => (await connect(server).suggestLabels('alice')).length === 1);
  }));
