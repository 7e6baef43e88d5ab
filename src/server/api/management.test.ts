// A node with a loopback address can only be reached from its own machine, so nodes of other
// machines cannot join it.
import { openTestNode } from '../../../testutils/fixtures/test-node.ts';
import { generateKeyPairSync } from 'node:crypto';
import { publicKeyOf } from '../../core/crypto/ed25519-node.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { buildManagement } from './management.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { PEER_PROTOCOLS } from '../../core/base/versions.ts';

const nonce = '0'.repeat(32);
const addresses = { httpAddr: null, mgmtAddr: null, raftAddr: null, metricsAddr: null, gossipAddr: null };

it('rejects unreachable peer addresses with a hint', async () => {
  // This node listens on a loopback address.
  const { node, metrics } = await openTestNode();
  const app = await buildManagement(node, {
    access: () => ({ keys: [] }),
    metrics,
    logger: silent,
    addresses: () => addresses,
    software: 'qed test',
  });
  const { signer, joinMac } = node.identity;
  const nodeKey = publicKeyOf(generateKeyPairSync('ed25519').privateKey);
  async function join(raftAddr: string, remoteAddress: string): Promise<[number, unknown]> {
    const record = { nodeId: 'b', nodeKey, raftAddr, httpAddr: 'x:2', mgmtAddr: 'x:3' };
    const proof = {
      protocols: PEER_PROTOCOLS,
      vkey: signer.vkey,
      nonce,
      id: 2,
      mac: joinMac.ofRequest(nonce, record, 2),
    };
    const payload = { ...record, nodeKey: encodeHex(nodeKey), ...proof };
    const response = await app.inject({ method: 'POST', url: '/join', payload, remoteAddress });
    return [response.statusCode, response.json()];
  }
  const rows: [string, string, number, string][] = [
    ['10.9.8.7:1', '10.9.8.7', 409, 'node0 advertises 127.0.0.1:1'],
    ['127.0.0.1:2', '10.9.8.7', 409, 'the joining node advertises 127.0.0.1:2'],
    ['0.0.0.0:2', '127.0.0.1', 400, 'peers need a specific host'],
    ['[::]:2', '127.0.0.1', 400, 'peers need a specific host'],
  ];
  for (const [raftAddr, from, status, says] of rows)
    expect([raftAddr, from, await join(raftAddr, from)]).toMatchObject([
      raftAddr,
      from,
      [status, { message: expect.stringContaining(says) as string }],
    ]);
  expect(await join('127.0.0.1:2', '::ffff:127.0.0.1')).toMatchObject([200, { id: 2, vkey: signer.vkey }]);
  await app.close();
  await node.close();
});
