// Three complete nodes with disks in memory and real connections. One of them dies, falls behind or
// loses a disk. Afterwards all must have the same state.
import { recordBytes } from '../../../testutils/fixtures/records.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../core/base/errors.ts';
import { encodeComparison, encodeVersionChange } from '../state/record.ts';
import {
  random,
  closeAll,
  open,
  close,
  startThree,
  add,
  addMuch,
  expectSame,
  isCaughtUp,
  loggedBy,
} from './node-cluster.suite.ts';

afterEach(closeAll);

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
  expect(loggedBy(c)).toMatch(/too far behind.*verified \d+ of.*caught up/s);
  expect(await add(c)).toMatchObject({ versionFirst: 301 });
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
    Object.assign(opened!.state.records, {
      table() {
        throw new QedError('store-corrupt', 'checksum mismatch');
      },
    });
  await open(c);
  await until('the catch-up has failed', () => loggedBy(c).includes('could not catch up'));
  for (const { opened } of [a, b])
    expect(opened!.node.health.status()).toMatchObject({ isReady: false, error: { code: 'store-corrupt' } });
});

const oneEvent = (): Uint8Array =>
  recordBytes({ time: Date.now(), requests: [{ key: undefined, eventDigests: random.bytes(32) }] });
const tooMany = Array.from({ length: 2 }, () => ({
  key: undefined,
  eventDigests: new Uint8Array(32 * 6000),
}));
const unreadable: readonly (readonly [string, Uint8Array])[] = [
  ['a truncated record', oneEvent().slice(0, -1)],
  ['more events than a batch holds', recordBytes({ time: Date.now(), requests: tooMany })],
];

it('rejects invalid records forwarded by a peer', async () => {
  const all = await startThree();
  await Promise.all(all.map((testMember) => add(testMember)));
  await expectSame(all);
  const follower = all.find(({ opened }) => !opened!.node.cluster.status().isLeader)!;
  const { engine, node } = follower.opened!;
  const { committed } = node.cluster.status();
  const comparison = { number: 1, stateDigest: new Uint8Array(32) };
  const rows = [
    ...unreadable,
    ['an unknown type', Uint8Array.of(200, 7, 7)],
    ['a cluster version, which only the leader sets', encodeVersionChange({ clusterVersion: 99 })],
    ['a record of another century', recordBytes({ time: Date.UTC(2095, 1), requests: tooMany.slice(1) })],
    ['a comparison, which only the leader makes', encodeComparison(comparison)],
  ] as const;
  for (const [, bytes] of rows) engine.submit(bytes);
  await add(follower);
  await expectSame(all);
  expect(node.cluster.status().committed).toBe(committed + 1);
});

it('skips malformed records on every node and raises a warning', async () => {
  const all = await startThree();
  await until('all are ready', () => all.every(isCaughtUp));
  await add(all[0]);
  const leader = all.find(({ opened }) => opened!.node.cluster.status().isLeader)!;
  for (const [, bytes] of unreadable) leader.opened!.engine.submit(bytes);
  expect(await add(leader)).toMatchObject({ versionFirst: 1 });
  await expectSame(all);
  for (const testMember of all) {
    expect(loggedBy(testMember).match(/all nodes ignore the record/g)).toHaveLength(unreadable.length);
    expect(testMember.opened!.node.health.status()).toMatchObject({ isReady: true });
    expect(testMember.opened!.node.health.status().warning).toContain('was skipped');
  }
});
