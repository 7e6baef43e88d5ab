// Three complete nodes with disks in memory and real connections. One of them dies, falls behind or
// loses a disk. Afterwards all must have the same state.
import { recordOf } from '../../testutils/fixtures/engine-cluster.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { createFakeDisk } from '../../testutils/fakes/fake-disk.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { recordBytes } from '../../testutils/fixtures/records.ts';
import { dumpIdempotency } from '../../testutils/fixtures/dump-idempotency.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import {
  openTestNode,
  testDisks,
  type TestDisks,
  type TestNode,
} from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { QedError } from '../base/errors.ts';
import { encodeComparison } from '../state/record.ts';
import { privateKeyFromSeed } from '../crypto/ed25519-node.ts';
import { type EmbeddedEngineOptions } from '../consensus/embedded/cluster.ts';
import { crashDisk } from '../storage/memory.ts';
import { type Added } from './write/proposer.ts';

const logKey = privateKeyFromSeed(new Uint8Array(32).fill(1));
const random = seededRandom(17);
/** Compact early, so that a stopped node needs a catch-up. */
const engine = { tickMs: 25, tail: { records: 3, bytes: 1e6 }, segmentBytes: 2000 };

interface TestMember {
  disks: TestDisks;
  readonly address: string;
  opened?: TestNode;
}

const testMembers: TestMember[] = [];
afterEach(async () => {
  await Promise.all(testMembers.splice(0).map(close));
});

async function createPlace(nodeId: string): Promise<TestMember> {
  const testMember = { disks: testDisks(nodeId, logKey), address: `127.0.0.1:${await freePort()}` };
  testMembers.push(testMember);
  return testMember;
}

function selfOf({ disks, address }: TestMember): ReturnType<typeof recordOf> {
  return recordOf({ ...disks.identity, address });
}

async function open(
  testMember: TestMember,
  start: EmbeddedEngineOptions['start'] = 'resume',
): Promise<TestNode> {
  const { nodeKey: _, ...self } = selfOf(testMember);
  const { disks, address } = testMember;
  testMember.opened = await openTestNode({ disks, engine: { ...engine, self, listen: address, start } });
  return testMember.opened;
}

async function close(testMember: TestMember): Promise<void> {
  const { opened } = testMember;
  delete testMember.opened;
  await opened?.node.close();
}

async function joinThrough(member: TestMember, testMember: TestMember): Promise<void> {
  await open(
    testMember,
    await member.opened!.node.cluster.admin.join({ ...selfOf(testMember), isFresh: true }),
  );
}

async function startThree(): Promise<[TestMember, TestMember, TestMember]> {
  const [a, b, c] = [await createPlace('a'), await createPlace('b'), await createPlace('c')];
  await open(a, 'found');
  for (const testMember of [b, c]) await joinThrough(a, testMember);
  await until('all are voters', () => {
    const members = a.opened!.node.cluster.members();
    return members.length === 3 && members.every(({ isVoter }) => isVoter);
  });
  return [a, b, c];
}

/** Adds events, without an idempotency key unless one is given. */
function add({ opened }: TestMember, events = 1, key?: Uint8Array): Promise<Added> {
  return opened!.node.writer.add({ key, eventDigests: random.bytes(32 * events) });
}

/** Adds so many records that the engines no longer have those that a stopped node needs. */
async function addMuch(at: readonly TestMember[]): Promise<void> {
  for (let count = 0; count < 30; count++) await add(at[0]!, 20, random.bytes(16));
  for (const { opened } of at) {
    const { node, state, log } = opened!;
    await node.reader.linearize();
    await log.compact(state.position);
  }
}

async function expectSame(all: readonly TestMember[]): Promise<void> {
  await Promise.all(all.map(({ opened }) => opened!.node.reader.linearize()));
  const [first, ...others] = all.map(({ opened }) => {
    const { balloon, count, stateDigest } = opened!.state;
    return {
      count,
      snapshot: balloon.snapshot,
      state: stateDigest(count),
      keys: dumpIdempotency(opened!.state),
    };
  });
  for (const other of others) expect(other).toEqual(first);
}

const isCaughtUp = ({ opened }: TestMember): boolean => opened!.node.health.status().isReady;
const kindsOf = ({ opened }: TestMember): string[] => opened!.events.map(({ kind }) => kind);

it('appends each keyless request once when the leader fails with requests in flight', async () => {
  const all = await startThree();
  await Promise.all(all.map((testMember) => add(testMember)));
  const leader = all.find(({ opened }) => opened!.node.cluster.status().isLeader)!;
  const others = all.filter((testMember) => testMember !== leader);
  const versions: number[] = [];
  let isOver = false;
  async function keepAdding(testMember: TestMember): Promise<void> {
    while (!isOver) versions.push((await add(testMember)).versionFirst);
  }
  const adding = others.flatMap((testMember) => Array.from({ length: 8 }, () => keepAdding(testMember)));
  await until('appends are in flight', () => versions.length > 40);

  const { log } = leader.opened!;
  leader.disks.log.faults = { powerOffAt: leader.disks.log.steps };
  for (const { nodeId } of log.members())
    if (nodeId !== leader.disks.identity.nodeId) log.setFault(nodeId, { cutTo: true, cutFrom: true });
  await close(leader);

  const before = versions.length;
  await until('appends resume', () => versions.length > before + 40);
  isOver = true;
  await Promise.all(adding);
  await expectSame(others);
  expect(new Set(versions).size).toBe(versions.length);
  // The events from before the clients started.
  expect(others[0]!.opened!.node.reader.version).toBe(versions.length + all.length - 1);
});

it('catches up, resumes replication, and restarts with the database ahead of the log', async () => {
  const all = await startThree();
  const [a, b, c] = all;
  await add(a);
  await c.opened!.node.reader.linearize();
  await close(c);
  await addMuch([a, b]);
  await open(c);
  expect(c.opened!.node.health.status().error?.code).toBe('busy');
  await until('c has caught up', () => isCaughtUp(c));
  expect(kindsOf(c)).toEqual(expect.arrayContaining(['catching-up', 'catch-up-progress', 'caught-up']));
  expect(await add(c)).toMatchObject({ versionFirst: 601 });
  await expectSame(all);
  await close(c);
  await open(c);
  await expectSame(all);
});

it('stops serving when it finds corrupt data while a peer catches up', async () => {
  const [a, b, c] = await startThree();
  await close(c);
  await addMuch([a, b]);
  for (const { opened } of [a, b])
    Object.assign(opened!.state, {
      batchEnds: () => Promise.reject(new QedError('store-corrupt', 'checksum mismatch')),
    });
  await open(c);
  await until('the catch-up has failed', () => kindsOf(c).includes('catch-up-failed'));
  for (const { opened } of [a, b])
    expect(opened!.node.health.status()).toMatchObject({ isReady: false, error: { code: 'store-corrupt' } });
});

it('resumes an interrupted catch-up before applying any record', async () => {
  const all = await startThree();
  const [a, b, c] = all;
  await c.opened!.node.reader.linearize();
  await close(c);
  await addMuch([a, b]);
  await open(c);
  // Simulates a power failure while the database has only the first batches from a peer.
  await until('some entries have arrived', () => c.opened!.state.balloon.size > 0);
  crashDisk(c.disks.store, 1e9);
  await close(c).catch(() => undefined);
  await open(c);
  await until('c has caught up', () => isCaughtUp(c));
  await expectSame(all);
});

it('rejects a log that lost applied records, but can rejoin as a new member', async () => {
  const all = await startThree();
  const [a, , c] = all;
  await c.opened!.node.reader.linearize();
  await close(c);
  const before = c.disks.log.restart('synced', random);
  c.disks = { ...c.disks, log: c.disks.log.restart('synced', random) };
  await open(c);
  await add(a);
  await c.opened!.node.reader.linearize();
  await close(c);
  c.disks = { ...c.disks, log: before };
  expect(await codeOfPromise(open(c))).toBe('store-corrupt');
  c.disks = { ...c.disks, log: createFakeDisk() };
  await joinThrough(a, c);
  await until('c has caught up', () => isCaughtUp(c));
  await add(c);
  await expectSame(all);
});

const oneEvent = (): Uint8Array =>
  recordBytes({ time: Date.now(), requests: [{ key: undefined, eventDigests: random.bytes(32) }] });
const tooMany = Array.from({ length: 2 }, () => ({
  key: undefined,
  eventDigests: new Uint8Array(32 * 6000),
}));
const unreadable: readonly (readonly [string, Uint8Array])[] = [
  ['an unknown format', Uint8Array.of(7, 7, 7)],
  ['a truncated record', oneEvent().slice(0, -1)],
  ['more events than a batch holds', recordBytes({ time: Date.now(), requests: tooMany })],
];

it('rejects invalid records forwarded by a peer', async () => {
  const all = await startThree();
  await Promise.all(all.map((testMember) => add(testMember)));
  await expectSame(all);
  const follower = all.find(({ opened }) => !opened!.node.cluster.status().isLeader)!;
  const { log, node } = follower.opened!;
  const { committed } = node.cluster.status();
  const comparison = { number: 1, stateDigest: new Uint8Array(32) };
  const rows = [
    ...unreadable,
    ['a record of another century', recordBytes({ time: Date.UTC(2095, 1), requests: tooMany.slice(1) })],
    ['a comparison, which only the leader makes', encodeComparison(comparison)],
  ] as const;
  for (const [, bytes] of rows) log.submit(bytes);
  await add(follower);
  await expectSame(all);
  expect(node.cluster.status().committed).toBe(committed + 1);
});

it('skips malformed records on every node and raises a warning', async () => {
  const all = await startThree();
  await add(all[0]);
  const leader = all.find(({ opened }) => opened!.node.cluster.status().isLeader)!;
  for (const [, bytes] of unreadable) leader.opened!.log.submit(bytes);
  expect(await add(leader)).toMatchObject({ versionFirst: 1 });
  await expectSame(all);
  for (const testMember of all) {
    expect(kindsOf(testMember).filter((kind) => kind === 'record-malformed')).toHaveLength(unreadable.length);
    expect(testMember.opened!.node.health.status()).toMatchObject({ isReady: true });
    expect(testMember.opened!.node.health.status().warning).toContain('was skipped');
  }
});
