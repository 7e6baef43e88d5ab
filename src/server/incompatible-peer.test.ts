// A node names a peer that it has lost, or that has come back with another protocol.
import { once } from 'node:events';
import { createServer } from 'node:https';
import { isReady, joining, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { loggerTo } from '../../testutils/fixtures/silent-logger.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { tryParseAddress } from '../base/address.ts';
import { PEER_PROTOCOLS, peerProtocol } from '../base/versions.ts';
import { createCredentials } from '../consensus/peers/mutual-tls.ts';
import { statusOf } from './node-status.ts';

it.each([
  ['no version in common', [peerProtocol(1)]],
  ['another transport', [...PEER_PROTOCOLS]],
])('names a peer with %s, until it is rolled back', (_name, ALPNProtocols) =>
  withTestCluster(async (cluster) => {
    const lines: string[] = [];
    const a = await cluster.start('a', { logger: loggerTo((line) => lines.push(line)) });
    const b = await cluster.start('b', joining(a));
    await until('b votes', () => a.node.cluster.members().every(({ isVoter }) => isVoter));
    const { raftAddr } = a.node.cluster.members().find(({ nodeId }) => nodeId === 'b')!;
    const count = (state: string) =>
      lines.filter((line) => line.startsWith(`peer b at ${raftAddr} is ${state}`)).length;
    const readiness = async () => (await fetch(`http://${a.addresses.httpAddr}/readyz`)).text();
    lines.length = 0;
    await cluster.stop(b);
    await until('the loss is logged', () => count('unreachable') > 0);
    expect(await readiness()).not.toContain('incompatible');

    const { cert, key } = createCredentials(b.node.identity.nodeKey);
    const other = createServer({ cert, key, ALPNProtocols }, (_request, response) => {
      response.writeHead(404, { connection: 'close' }).end();
    });
    let attempts = 0;
    other.on('connection', () => attempts++);
    await once(other.listen(tryParseAddress(raftAddr)!.port, '127.0.0.1'), 'listening');
    try {
      await until('a has retried', () => count('incompatible') > 0 && attempts > 4 && !isReady(a));
      expect(count('incompatible')).toBe(1);
      expect(await readiness()).toContain('incompatible with that of b');
      expect((await statusOf(a.node, { software: '' })).warnings).toMatchObject([
        { code: 'peer-incompatible' },
      ]);
    } finally {
      await new Promise((resolve) => other.close(resolve));
    }

    await cluster.start('b');
    await until('the return is logged', () => count('connected') > 0);
    expect(await readiness()).not.toContain('incompatible');
  }),
);
