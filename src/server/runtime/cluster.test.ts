import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { gossipOfPeers } from './cluster.ts';
import { type Cluster } from './node.ts';

it('collects valid gossip addresses and ignores invalid responses', async () => {
  const responses: Readonly<Record<string, string | undefined>> = {
    right: '192.0.2.1:7946',
    'on all interfaces': ':7946',
    'on its loopback': '127.0.0.1:7946',
    damaged: '192.0.2.1:79\u0000',
    none: undefined,
  };
  const others = Object.keys(responses).map((nodeId) => ({ nodeId, raftAddr: '192.0.2.9:8600' }));
  const members = [{ nodeId: 'own', raftAddr: '192.0.2.8:8600' }, ...others];
  const peers = Object.entries(responses).map(([nodeId, text]) => ({
    nodeId,
    fetch: () => (text === undefined ? Promise.reject(new Error('gone')) : Promise.resolve(encodeUtf8(text))),
  }));
  const log = { members: () => members, peers: () => peers } as unknown as Cluster;
  await expect(gossipOfPeers('own', log)).resolves.toEqual(['192.0.2.1:7946', '192.0.2.9:7946']);
});
