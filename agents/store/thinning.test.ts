// Tests what a store keeps under replays, false timestamps and crashes, and what thinning reads.
import { formatLine, parseLine } from '../../src/server/gossip/snapshots.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { crashDisk, memoryDisk, openMemoryStore } from '../../src/server/storage/memory.ts';
import { type Store } from '../../src/server/storage/store.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { openSnapshotDatabase, type SnapshotDatabase } from './database.ts';
import { STEP_ROWS } from './thinning.ts';

const template = parseSignedSnapshot(logOf(1).signedSnapshot(0));

/** By default, an hour has 100 versions. The database under test checks no signatures. */
function snapshotOf(version: number, hour = Math.floor(version / 100)): SignedSnapshot {
  return { ...template, snapshot: { ...template.snapshot, version, time: hour * 3_600_000 } };
}

const range = (from: number, to: number, step = 10): SignedSnapshot[] =>
  Array.from({ length: (to - from) / step }, (_, at) => snapshotOf(from + at * step));
const versionsOf = async (database: SnapshotDatabase, from = 0, limit = 10_000): Promise<number[]> =>
  (await database.list(from, limit)).map((line) => parseLine(line).snapshot.version);

async function storeOf(list: readonly SignedSnapshot[], recentSnapshots = 3): Promise<SnapshotDatabase> {
  const database = await openSnapshotDatabase({ store: openMemoryStore(), recentSnapshots });
  for (const one of list) await database.add([one], null);
  return database;
}

it('keeps the newest snapshots, and the last of each hour, which covers the others', async () => {
  const database = await storeOf(range(0, 300));
  expect(await versionsOf(database)).toEqual([90, 190, 270, 280, 290]);
  expect(await versionsOf(database, 110, 1)).toEqual([190]);
  expect(database.stats().snapshots).toBe(5);
});

it('acknowledges a replay of old snapshots without storing it or listing a gap', async () => {
  const database = await storeOf(range(0, 300));
  for (const one of range(1, 260, 1))
    expect(await database.add([one], one.snapshot.version - 1)).toMatchObject({ stored: 0, known: 1 });
  expect([await versionsOf(database), database.gaps()]).toEqual([[90, 190, 270, 280, 290], []]);
});

it('keeps a gap until it is delivered, and then one snapshot of the missing hour', async () => {
  const database = await storeOf(range(0, 100));
  await database.add(range(200, 300), 190);
  expect(database.gaps()).toEqual([{ missing: 190, before: 200 }]);
  await database.add(range(110, 200), 100);
  await database.add(range(100, 200), 90);
  expect([await versionsOf(database), database.gaps()]).toEqual([[90, 110, 270, 280, 290], []]);
});

it('keeps conflicts, and still finds those with a snapshot that it has kept', async () => {
  const forkOf = (version: number): SignedSnapshot => ({
    ...template,
    snapshot: { ...snapshotOf(version, 1).snapshot, historyDigest: new Uint8Array(32) },
  });
  const database = await storeOf([snapshotOf(0), forkOf(0), ...range(10, 300), forkOf(90)]);
  expect(await database.conflicts()).toMatchObject([{ stored: formatLine(snapshotOf(0)) }, { version: 90 }]);
});

it('keeps the last original of each hour when a log inserts others and floods the store', async () => {
  const rewritten = [snapshotOf(95), snapshotOf(195), snapshotOf(295, 0)];
  const database = await storeOf([...range(0, 300), ...rewritten, ...range(300, 400, 1)], 50);
  expect(await versionsOf(database, 0, 7)).toEqual([90, 95, 190, 195, 290, 295, 350]);
});

it('thins nothing early for a time in the future, and continues after it', async () => {
  const database = await storeOf([...range(0, 20), snapshotOf(20, 1e6)]);
  expect(await versionsOf(database)).toEqual([0, 10, 20]);
  await database.add(range(30, 200), null);
  expect(await versionsOf(database)).toEqual([10, 20, 90, 170, 180, 190]);
});

it('keeps a snapshot for every 65,536 versions of a log whose clock has stopped', async () => {
  const database = await storeOf(
    Array.from({ length: 10 }, (_, at) => snapshotOf(at * 20_000, 0)),
    1,
  );
  expect(await versionsOf(database)).toEqual([60_000, 120_000, 180_000]);
});

it('opens a store at once, and thins it in bounded steps through crashes', async () => {
  const disk = memoryDisk();
  let read = 0;
  async function restart(writesKept: number): Promise<SnapshotDatabase> {
    crashDisk(disk, writesKept);
    const inner = openMemoryStore(disk);
    const store: Store = {
      ...inner,
      async *range(keys) {
        for await (const row of inner.range(keys)) {
          read += 1;
          yield row;
        }
      },
    };
    read = 0;
    const database = await openSnapshotDatabase({ store, recentSnapshots: 100 });
    expect(read).toBeLessThanOrEqual(2);
    return database;
  }
  for (let from = 0; from < 4_100; from += 100) {
    // A crash may undo the step after the last delivery. The next step makes up for it.
    await (await restart(from % 3)).add(range(from, from + 100, 1), from === 0 ? null : from - 1);
    expect(read).toBeLessThanOrEqual(STEP_ROWS + 3);
  }
  const database = await restart(2);
  await database.add(range(0, 1_000), null);
  const kept = [...range(99, 4_099, 100), ...range(4_000, 4_100, 1)];
  expect(await versionsOf(database)).toEqual(kept.map(({ snapshot }) => snapshot.version));
  expect(database.stats().snapshots).toBe(140);
});
