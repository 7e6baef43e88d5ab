// Key rotation on three nodes with in-memory disks and real connections.
import { recordOf } from '../../../testutils/fixtures/engine-cluster.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import {
  openTestNode,
  testDisks,
  type TestDisks,
  type TestNode,
  type TestNodeOptions,
} from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { openCheckpoint } from '../../crypto/checkpoint.ts';
import { nativeVerify, privateKeyFromSeed } from '../../crypto/ed25519-node.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { parseNote } from '../../crypto/note.ts';
import { createLogSigner, signRotation } from '../../crypto/signer.ts';
import { type EmbeddedEngineOptions } from '../../consensus/embedded/cluster.ts';
import { type Node } from '../../node/node.ts';
import { rotateKey } from './service.ts';
import { closeLog } from '../closing/service.ts';
import { rotationEvent } from '../../protocol/system-events/rotation.ts';

const keyOf = (seed: number) => privateKeyFromSeed(new Uint8Array(32).fill(seed));
const [first, second] = [1, 2].map((seed) => createLogSigner('example.org/log', keyOf(seed)));
const random = seededRandom(23);
const engine = { tickMs: 10, tail: { records: 3, bytes: 1e6 }, segmentBytes: 2000 };

interface TestMember {
  readonly keys: ReturnType<typeof keyOf>[];
  readonly disks: TestDisks;
  readonly address: string;
  opened?: TestNode;
}

const testMembers: TestMember[] = [];
afterEach(async () => {
  await Promise.all(testMembers.splice(0).map(close));
});

async function close(member: TestMember): Promise<void> {
  const { opened } = member;
  delete member.opened;
  await opened?.node.close();
}

let limits: NonNullable<TestNodeOptions['limits']> = {};

async function open(member: TestMember, start: EmbeddedEngineOptions['start'] = 'resume'): Promise<TestNode> {
  const { disks, address } = member;
  const { nodeKey: _, ...self } = recordOf({ ...disks.identity, address });
  member.opened = await openTestNode({ disks, engine: { ...engine, self, listen: address, start }, limits });
  return member.opened;
}

async function startNodes(names: readonly string[]): Promise<TestMember[]> {
  const all: TestMember[] = [];
  for (const name of names) {
    const keys = [keyOf(1)];
    const member = { keys, disks: testDisks(name, keys), address: `127.0.0.1:${await freePort()}` };
    testMembers.push(member);
    const record = recordOf({ ...member.disks.identity, address: member.address });
    await open(
      member,
      all[0] ? await nodeOf(all[0]).cluster.admin.join({ ...record, isFresh: true }) : 'found',
    );
    all.push(member);
  }
  await until('all are voters', () => {
    const members = nodeOf(all[0]!).cluster.members();
    return members.length === names.length && members.every(({ isVoter }) => isVoter);
  });
  return all;
}

const nodeOf = ({ opened }: TestMember): Node => opened!.node;
const add = (member: TestMember) =>
  nodeOf(member).writer.add({ key: random.bytes(16), eventDigests: random.bytes(32) });
const idsOf = (note: string) => parseNote(note).signatures.map(({ id }) => id);
const later = Date.now() + 1e9;
/** Rotates the key and returns the result. */
async function rotate(member: TestMember, until = later) {
  const rotated = await rotateKey(nodeOf(member), { until });
  if (rotated.kind !== 'rotated') throw new Error('only a key was made');
  return rotated;
}

/** Bypasses the checks of `rotateKey`. */
function logRotation(member: TestMember, old: number, next: number) {
  const event = encodeUtf8(signRotation('example.org/log', keyOf(old), keyOf(next), 0));
  return nodeOf(member).writer.addSystemEvent(rotationEvent, rotationEvent.decode(event)!);
}

it('switches all nodes at one version, while events are added on each', async () => {
  const all = await startNodes(['a', 'b', 'c']);
  const [a, b] = all as [TestMember, TestMember, TestMember];
  const seen: { size: number; ids: number[] }[] = [];
  let isOver = false;
  const adding = all.map(async (member) => {
    while (!isOver) {
      const { snapshotVersion } = await add(member);
      const { checkpoint } = nodeOf(member).reader.signed(snapshotVersion).signedSnapshot;
      seen.push({ size: snapshotVersion + 1, ids: idsOf(checkpoint) });
    }
  });
  await until('events are added', () => seen.length > 20);
  expect(await codeOfPromise(rotateKey(nodeOf(a), { vkey: second!.vkey, until: later }))).toBe('key-missing');
  for (const { keys } of [a, b]) keys.push(keyOf(2));
  expect(await codeOfPromise(rotate(a))).toBe('log-key-missing');
  expect(nodeOf(a).identity.signer.vkey).toBe(first!.vkey);
  all[2]!.keys.push(keyOf(2));
  const rotated = await rotate(b);
  expect(rotated).toMatchObject({ oldVkey: first!.vkey, vkey: second!.vkey, lacking: [] });
  const before = seen.length;
  await until('more events are added', () => seen.length > before + 20);
  isOver = true;
  await Promise.all(adding);
  for (const { size, ids } of seen) {
    const [old, next] = [first!.verifier.id, second!.verifier.id];
    // A pre-rotation snapshot may be requested after the rotation.
    if (size > rotated.version) expect([size, ids]).toEqual([size, [next, old]]);
    else expect(ids).toContain(old);
  }
  for (const member of all) {
    await nodeOf(member).reader.linearize();
    expect(nodeOf(member).reader.rotations()).toMatchObject([
      { old: first!.verifier, next: second!.verifier, version: rotated.version },
    ]);
  }
});

it('rejects a forwarded rotation from a foreign key', async () => {
  limits = { waitMs: 2_000 };
  const all = await startNodes(['a', 'b']);
  limits = {};
  const [leader, other] = nodeOf(all[0]!).cluster.status().isLeader ? all : all.toReversed();
  await add(leader!);
  for (const { keys } of all) keys.push(keyOf(2));
  // The key would count as an earlier one, or no rotation could follow this one.
  for (const next of [1, 2])
    expect(await codeOfPromise(logRotation(other!, 9, next))).toBe('outcome-unknown');
  expect(nodeOf(leader!).reader.rotations()).toEqual([]);
  expect(await rotate(leader!)).toMatchObject({ vkey: second!.vkey });
});

it('disables signing on a node until it has the new key file', async () => {
  const [a, b, c] = (await startNodes(['a', 'b', 'c'])) as [TestMember, TestMember, TestMember];
  await add(a);
  for (const { keys } of [a, b]) keys.push(keyOf(2));
  await until('the node without the key does not lead', async () => {
    if (nodeOf(c).cluster.status().isLeader)
      await nodeOf(c)
        .cluster.admin.transferLeadership('a')
        .catch(() => undefined);
    return nodeOf(a).cluster.leader() !== undefined && !nodeOf(c).cluster.status().isLeader;
  });
  expect(await rotate(a, 0)).toMatchObject({ lacking: ['c'] });
  await nodeOf(c).reader.linearize();
  expect(nodeOf(c).health.status()).toMatchObject({ isReady: false, error: { code: 'log-key-missing' } });
  expect(() => nodeOf(c).reader.latest()).toThrow(/lacks the current log key/);
  expect(await codeOfPromise(add(c))).toBe('log-key-missing');
  await add(a);
  c.keys.push(keyOf(2));
  await until('the key file is loaded', () => nodeOf(c).health.status().isReady);
  await add(c);
  expect(idsOf(nodeOf(c).reader.latest().signedSnapshot.checkpoint)).toContain(second!.verifier.id);
});

it('keeps the new key across a crash and catch-up, and rejects a second rotation from the old key', async () => {
  const all = await startNodes(['a', 'b', 'c']);
  const [a, b, c] = all as [TestMember, TestMember, TestMember];
  await add(a);
  await close(c);
  for (const { keys } of all) keys.push(keyOf(2));
  expect(await codeOfPromise(rotate(a))).toBe('log-key-missing');
  await rotate(a, 0);
  for (let i = 0; i < 60; i++) await add(a);
  for (const { opened } of [a, b]) await opened!.log.compact(opened!.state.position);
  await open(c);
  await until('the restarted node has caught up', () => nodeOf(c).health.status().isReady);
  expect(c.opened!.events.map(({ kind }) => kind)).toContain('caught-up');
  expect(nodeOf(c).identity.signer.vkey).toBe(second!.vkey);

  const version = nodeOf(a).reader.version!;
  expect(await codeOfPromise(logRotation(a, 1, 3))).toBe('system-event-rejected');
  expect(nodeOf(a).reader.version).toBe(version);

  await close(a);
  await open(a);
  await until('the node recovers', () => nodeOf(a).health.status().isReady);
  const { checkpoint } = nodeOf(a).reader.latest().signedSnapshot;
  expect(openCheckpoint(checkpoint, second!.verifier, nativeVerify).size).toBe(version + 1);
});

it('generates no key for a closed log', async () => {
  const [a] = (await startNodes(['a'])) as [TestMember];
  await add(a);
  await closeLog(nodeOf(a), null);
  expect(await codeOfPromise(rotateKey(nodeOf(a), { until: 0 }))).toBe('log-closed');
  expect(a.keys).toHaveLength(1);
});
