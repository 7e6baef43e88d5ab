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
import { decodeMessage, encodeMessage } from '../raft/codec.ts';
import { type Transport, type TransportOptions } from '../peers/transport.ts';
import { encodeChange } from '../raft/membership.ts';
import { type Message } from '../raft/messages.ts';

let nodes: TestNode[] = [];
let transport: Transport;
afterEach(() => Promise.all([stopAll(nodes), transport.close()]));

async function poseAsLeader(more: Partial<TransportOptions>) {
  nodes = await startCluster(['a', 'b']);
  // Each leader begins its term with an entry, so the last entry has this term.
  const lastTerm = nodes[0]!.engine!.status().term;
  for (const node of nodes.toReversed()) await stopAll([node]);
  const engine = await startNode(nodes[0]!);
  const victim = engine.members()[0]!;
  const { record, link } = await createThief(LOG_PRIVATE_KEY);
  transport = await link(victim, more);

  const fromThief = { from: record.id, to: victim.id, term: 100 };
  const atStart = { ...fromThief, prevLogIndex: 0, prevLogTerm: 0, leaderCommit: 0 };
  const send = (m: Message): void => void transport.send(victim.id, encodeMessage(m));

  const leadUntil = (what: string, condition: () => boolean) =>
    until(() => {
      send({ type: 'Heartbeat', ...atStart, matchIndex: 0, round: 0 });
      return condition();
    }, what);

  await leadUntil('a follows the thief', () => engine.status().term === 100);
  return { engine, record, victim, fromThief, lastTerm, send, leadUntil };
}

it('sends a guest that leads neither records nor reads, and takes no command from it', async () => {
  const types: unknown[] = [];
  const onMessage = (_from: number, bytes: Uint8Array) => types.push(decodeMessage(bytes)?.type) > 0;
  const { engine, victim, fromThief, lastTerm, send, leadUntil } = await poseAsLeader({ onMessage });
  await leadUntil('a responds', () => types.length > 0 && engine.leader()?.nodeId === 'thief');
  expect(engine.submit(toBytes('secret'))).toBe(false);
  engine.readIndex().catch(() => undefined);
  // The thief appends an entry of its own term, after which a member could hand over to the victim.
  const lastLogIndex = engine.status().committed + 1;
  const entries = [{ kind: 'empty', term: 100, index: lastLogIndex, data: new Uint8Array() }] as const;
  const append = { ...fromThief, prevLogIndex: lastLogIndex - 1, leaderCommit: 0, entries };
  send({ type: 'AppendEntries', ...append, prevLogTerm: lastTerm });
  send({ type: 'TimeoutNow', ...fromThief, lastLogIndex, leaderCommit: 0 });
  await leadUntil('a responds again', () => types.includes('AppendEntriesResponse'));
  expect([...new Set(types)]).toEqual(['HeartbeatResponse', 'AppendEntriesResponse']);
  expect(engine.status().term).toBe(100);
  expect(engine.peers().map(({ nodeId }) => nodeId)).toEqual(['b']);
  await expect(transport.sendCommand(victim, { kind: 'remove', nodeId: 'b' })).rejects.toThrow('status 403');
});

// A real leader sends the same messages. docs/design/security.md states this limit.
it('serves a guest once the log names it, even by an entry of its own', async () => {
  const { engine, record, victim, fromThief, lastTerm, send, leadUntil } = await poseAsLeader({});
  const fetchState = () => transport.peer(victim).fetch('state/0');
  await expect(fetchState()).rejects.toThrow('status 403');
  const data = encodeChange({ kind: 'addLearner', id: record.id, data: formatMember(record) });
  const prevLogIndex = engine.status().committed;
  const index = prevLogIndex + 1;
  const entries = [{ kind: 'change', term: 100, index, data }] as const;
  await leadUntil('the log names the thief', () => {
    const previous = { prevLogIndex, prevLogTerm: lastTerm };
    send({ type: 'AppendEntries', ...fromThief, ...previous, entries, leaderCommit: index });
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
