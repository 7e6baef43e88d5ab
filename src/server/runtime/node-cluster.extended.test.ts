import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { createFakeDisk } from '../../../testutils/fakes/fake-disk.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { crashDisk } from '../storage/memory.ts';
import {
  random,
  type TestMember,
  closeAll,
  open,
  close,
  joinThrough,
  startThree,
  add,
  addMuch,
  expectSame,
  isCaughtUp,
} from './node-cluster.suite.ts';

afterEach(closeAll);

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

  const { engine } = leader.opened!;
  leader.disks.log.faults = { powerOffAt: leader.disks.log.steps };
  for (const { nodeId } of engine.members())
    if (nodeId !== leader.disks.identity.nodeId) engine.setFault(nodeId, { cutTo: true, cutFrom: true });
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
