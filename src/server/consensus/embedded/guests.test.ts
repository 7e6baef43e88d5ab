// A thief of the signing key poses as a leader to a node that has none.
import {
  LOG_PRIVATE_KEY,
  startCluster,
  startNode,
  stopAll,
  toBytes,
  until,
  type TestNode,
} from '../../../../testutils/fixtures/engine-cluster.ts';
import { createThief } from '../../../../testutils/fixtures/thief.ts';
import { formatMember } from '../peers/members.ts';
import { decodeMessage, encodeMessage } from '../peers/message-codec.ts';
import { type Transport, type TransportOptions } from '../peers/transport.ts';
import { encodeChange } from '../raft/conf-change-codec.ts';
import { message, type MessageFields } from '../raft/message.ts';

let nodes: TestNode[] = [];
let transport: Transport;
afterEach(() => Promise.all([stopAll(nodes), transport.close()]));

async function poseAsLeader(more: Partial<TransportOptions>) {
  nodes = await startCluster(['a', 'b']);
  await stopAll(nodes);
  const engine = await startNode(nodes[0]!);
  const victim = engine.members()[0]!;
  const { record, link } = await createThief(LOG_PRIVATE_KEY);
  transport = await link(victim, more);

  function send(fields: MessageFields): void {
    transport.send(
      victim.id,
      encodeMessage(message({ from: record.id, to: victim.id, term: 100, ...fields }))!,
    );
  }

  const leadUntil = (what: string, condition: () => boolean) =>
    until(() => {
      send({ type: 'MsgHeartbeat' });
      return condition();
    }, what);

  await leadUntil('a follows the thief', () => engine.status().term === 100);
  return { engine, record, victim, send, leadUntil };
}

it('sends a guest that leads neither records nor reads, and takes no command from it', async () => {
  const types: unknown[] = [];
  const onMessage = (_from: number, bytes: Uint8Array) => types.push(decodeMessage(bytes)?.type) > 0;
  const { engine, victim, send, leadUntil } = await poseAsLeader({ onMessage });
  await leadUntil('a responds', () => types.length > 0 && engine.leader()?.nodeId === 'thief');
  expect(engine.submit(toBytes('secret'))).toBe(false);
  engine.readIndex().catch(() => undefined);
  send({ type: 'MsgTimeoutNow' });
  send({ type: 'MsgApp' });
  await leadUntil('a responds again', () => types.includes('MsgAppResp'));
  expect([...new Set(types)]).toEqual(['MsgHeartbeatResp', 'MsgAppResp']);
  expect(engine.status().term).toBe(100);
  expect(engine.peers().map(({ nodeId }) => nodeId)).toEqual(['b']);
  await expect(transport.sendCommand(victim, { kind: 'remove', nodeId: 'b' })).rejects.toThrow('status 403');
});

// A real leader sends the same messages. docs/design/security.md states this limit.
it('serves a guest once the log names it, even by an entry of its own', async () => {
  const { engine, record, victim, send, leadUntil } = await poseAsLeader({});
  const fetchState = () => transport.peer(victim).fetch('state/0');
  await expect(fetchState()).rejects.toThrow('status 403');
  const changes = [{ type: 'learner', id: record.id }] as const;
  const data = encodeChange({ transition: 'auto', changes, context: formatMember(record) });
  const index = engine.status().committed;
  const entries = [{ type: 'EntryConfChangeV2', term: 100, index: index + 1, data }] as const;
  await leadUntil('the log names the thief', () => {
    // The thief guesses the term of the last entry.
    for (let logTerm = 1; logTerm < 100; logTerm++)
      send({ type: 'MsgApp', index, logTerm, entries, commit: index + 1 });
    return engine.members().length === 3;
  });
  await expect(fetchState()).resolves.toBeDefined();
});

it('does not believe a guest that says it was removed', async () => {
  let connections = 0;
  const { engine, leadUntil } = await poseAsLeader({
    callersOf: () => [{ id: 1, role: 'removed' }],
    onCertificate: () => void (connections += 1),
  });
  await leadUntil('a tries again', () => connections > 2 || engine.status().failure !== undefined);
  expect(engine.status().failure).toBeUndefined();
});

it('does not keep the stream to a guest for a member with the same id and address', async () => {
  const guest = await createThief(LOG_PRIVATE_KEY);
  const sender = await createThief(LOG_PRIVATE_KEY, { id: 1 });
  transport = await guest.link(sender.record);
  const sending = await sender.link(guest.record);

  await until(() => {
    sending.ping();
    return sending.isConnected(guest.record.id);
  }, 'the stream opens');
  sending.setPeers([{ ...guest.record, nodeKey: new Uint8Array(32) }]);
  const isConnected = sending.isConnected(guest.record.id);
  await sending.close();
  expect(isConnected).toBe(false);
});
