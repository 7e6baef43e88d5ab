// What the signing key and a node key do not allow on each port: see docs/design/security.md.
import { anyPort, isReady, joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { createThief } from '../../../testutils/fixtures/thief.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { PEER_PROTOCOLS } from '../../core/base/versions.ts';
import { formatJson } from '../consensus/peers/members.ts';
import { type Peer } from '../consensus/peers/peer.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import { openGossip } from '../gossip/open.ts';
import { snapshotTopic } from '../gossip/snapshots.ts';
import { PEER_API } from '../runtime/peer-api.ts';
import { add, addWithRetry, manage, send } from './cluster.suite.ts';
import { type Server } from './server.ts';
import { type Diagnosis } from './status/diagnose.ts';

const recordOf = ({ node }: Server) =>
  node.cluster.members().find(({ nodeId }) => nodeId === node.identity.nodeId)!;
const diagnosisOf = async (server: Server) => (await manage(server, '/status')).json as Diagnosis;
const isServed = (peer: Peer, path: string) =>
  peer.fetch(path).then(
    () => true,
    () => false,
  );

it('gives a stranger nothing during an election, and then drops and reports it', () =>
  withTestCluster(async ({ start, stop }) => {
    const a = await start('a');
    const b = await start('b', joining(a));
    await until('b votes', () => a.node.cluster.members()[1]?.isVoter === true);
    await addWithRetry([a], 'secret');
    const thief = await createThief(a.node.identity.logKey);
    const peer = thief.peer(recordOf(b));
    const handshake = `handshake/${thief.record.id}/1/`;
    await stop(a);
    await until('the stranger is admitted', () => isServed(peer, handshake));
    const names = Object.values(PEER_API).map(({ name }) => name);
    // A handshake in the name of a would make it believe that its disk was rolled back.
    for (const path of [...names, 'events/0/2', 'headers/0/2', 'handshake/1/1000/'])
      await expect(peer.fetch(path)).rejects.toThrow('status 403');

    await start('a');
    await until('the stranger is reported', () => b.node.cluster.strangers!().length > 0 && isReady(b));
    // A new leader drops its guests at its next tick, and may be ready before that.
    await until('the stranger is dropped', async () => !(await isServed(peer, handshake)));
    const { health, problems } = await diagnosisOf(b);
    expect(health).toBe('degraded');
    expect(problems).toContainEqual(expect.objectContaining({ nodeId: 'b', code: 'stranger-admitted' }));
  }));

it('lets the signing key and the node key of a removed member neither read nor join', () =>
  withTestCluster(async ({ start, stop }) => {
    const a = await start('a');
    const b = await start('b', joining(a));
    await addWithRetry([a], 'secret');
    const { logKey, nodeKey, joinMac, signer } = b.node.identity;
    const asBefore = await createThief(logKey, { id: 2, nodeKey });
    const asNew = await createThief(logKey, { id: 3, nodeKey });
    await until('b is removed', async () => (await manage(a, '/leave', { nodeId: 'b' })).status === 200);
    await stop(b);
    await expect(asBefore.peer(recordOf(a)).fetch('events/0/2')).rejects.toMatchObject({
      code: 'node-removed',
    });
    await expect(asNew.peer(recordOf(a)).fetch('events/0/2')).rejects.toThrow('status 403');

    await until('the stranger is reported', () => a.node.cluster.strangers!().length > 0);
    const { problems, warnings } = await diagnosisOf(a);
    expect(warnings[0]).toMatchObject({
      code: 'stranger-refused',
      message: 'a: refused a peer at 127.0.0.1 that holds the signing key but is not a member',
    });
    expect(problems.map(({ code }) => code)).not.toContain('stranger-admitted');

    const { id, ...record } = asNew.record;
    const nonce = '11'.repeat(16);
    const mac = joinMac.ofRequest(nonce, record, id);
    const join = formatJson({ ...record, id, protocols: PEER_PROTOCOLS, vkey: signer.vkey, nonce, mac });
    expect((await send(a.addresses.httpAddr, '/events/1', undefined, '')).status).toBe(401);
    expect((await manage(a, '/join', join, '')).status).toBe(401);
    expect((await manage(a, '/join', join)).status).toBe(200);
  }));

it('gossips only the signed snapshot, which is public, to a holder of the signing key', () =>
  withTestCluster(async ({ start }) => {
    const a = await start('a', { gossip: { ...anyPort, join: [] } });
    const { logKey, signer } = a.node.identity;
    const gossip = await openGossip({ ...anyPort, privateKey: logKey, host: '127.0.0.1', port: 0 });
    const heard: unknown[] = [];
    try {
      gossip.subscribe(snapshotTopic(signer.verifier), {
        validate: () => 'accept',
        receive: ({ data }) => void heard.push(decodeJson(data)),
      });
      await gossip.dial(a.addresses.gossipAddr!);
      await until(
        'a snapshot arrives',
        async () => (await add(a, 'secret')).status === 201 && heard.length > 0,
      );
    } finally {
      await gossip.close();
    }
    const response = await fetch(`http://${a.addresses.httpAddr}/snapshots`);
    expect(((await response.json()) as { snapshots: unknown[] }).snapshots).toContainEqual(heard[0]);
  }));
