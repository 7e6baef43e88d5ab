import { createFakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import {
  openOnFakeDisk,
  payloadsAt,
  SEGMENTS,
  sequence,
  storedAt,
  versionsOnDisk,
} from '../../../../testutils/fixtures/segments.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { nodeDisk, type Disk } from '../disk.ts';
import { crashDisk, memoryDisk, openMemoryStore } from '../memory.ts';
import { diskFiles } from './disk-files.ts';
import { openSegments } from './open.ts';
import { deadlineOf } from './payload-block.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';

const HOUR = 3_600_000;

it('compresses, erases and reopens on a real disk', async () => {
  await withTempDir(async (path) => {
    const store = openMemoryStore();
    const open = () => openSegments({ store, hash, files: diskFiles(nodeDisk, path) });
    const first = await open();
    const empty = { version: 1200, payload: new Uint8Array(0), labels: [] };
    first.payloads.add([...payloadsAt(sequence(0, 1200)), { ...empty, time: 0, expiresAt: 0 }]);
    const plainBytes = first.writeBuffer.bytes;
    await first.writeBuffer.flush({ durable: false });
    expect(first.writeBuffer.bytes).toBe(0);
    first.payloads.erase([600], 2000);
    await first.payloads.purge();
    await first.close();
    expect(await nodeDisk.list(path)).toEqual(['0000000001.payloads']);
    expect((await nodeDisk.read(`${path}/0000000001.payloads`)).length).toBeLessThan(plainBytes / 2);
    const second = await open();
    expect(await second.payloads.read([1200, 601, 600, 0, 1201])).toEqual([
      empty,
      storedAt(601),
      undefined,
      storedAt(0),
      undefined,
    ]);
    await second.close();
  });
});

it('purges files that are rows of the store', async () => {
  const db = memoryDisk();
  const { payloads, writeBuffer } = await openSegments({ store: openMemoryStore(db), hash });
  const isInStore = () => Buffer.concat([...db.values.values()]).includes('<310>');
  payloads.add(payloadsAt(sequence(0, 400)));
  await writeBuffer.flush({ durable: true });
  expect(isInStore()).toBe(true);
  payloads.erase([310], 400);
  await payloads.purge();
  expect(isInStore()).toBe(false);
  expect(await payloads.read([0, 311])).toEqual([0, 311].map(storedAt));
});

it('caches sparse reads until their payloads are erased or expire', async () => {
  const { payloads, flush } = await openOnFakeDisk();
  payloads.add(payloadsAt(sequence(0, 400)).map((row) => ({ ...row, time: 0, expiresAt: HOUR })));
  await flush();
  const [first] = await payloads.read([0, 300]);
  payloads.erase([300], 400);
  const [again, erased] = await payloads.read([0, 300]);
  expect(again).toBe(first);
  expect(erased).toBeUndefined();
  await payloads.expire(2 * HOUR);
  expect(await payloads.read([0, 300])).toEqual([undefined, undefined]);
});

it('stops reading at the byte budget, after at least one payload', async () => {
  const { payloads, flush } = await openOnFakeDisk();
  payloads.add(payloadsAt(sequence(0, 6)).map((row) => ({ ...row, payload: new Uint8Array(600_000) })));
  await flush();
  expect(await payloads.read(sequence(0, 6), 1)).toHaveLength(1);
  expect((await payloads.read([5, 4, 3, 2], 1_500_000)).map((row) => row?.version)).toEqual([5, 4, 3]);
});

it('hides an erased payload immediately and never stores it again', async () => {
  const { payloads, flush, disk } = await openOnFakeDisk();
  payloads.add(payloadsAt(sequence(0, 150)));
  await flush();
  for (const version of sequence(1, 150)) payloads.erase([1, version], 200 + version);
  expect([payloads.has(1), payloads.erasedBy(1), payloads.needsPurge]).toEqual([false, 201, true]);
  expect(await payloads.read([1])).toEqual([undefined]);
  await payloads.purge();
  payloads.add(payloadsAt([1]));
  await flush();
  expect([await versionsOnDisk(disk), payloads.needsPurge]).toEqual([[0], false]);
});

it('expires each lifetime separately, without further appends', async () => {
  const { payloads, disk } = await openOnFakeDisk();
  payloads.add([...payloadsAt([0, 3]), ...payloadsAt([1, 4], HOUR), ...payloadsAt([2, 5], 2 * HOUR)]);
  await payloads.expire(HOUR - 1);
  expect(sequence(0, 6).every((version) => payloads.has(version))).toBe(true);
  await payloads.expire(HOUR);
  expect(await versionsOnDisk(disk)).toEqual([0, 2, 3, 5]);
  expect(payloads.isExpiryDue(2 * HOUR - 1)).toBe(false);
  await payloads.expire(Number.MAX_SAFE_INTEGER);
  expect(await versionsOnDisk(disk)).toEqual([0, 3]);
});

it.each([1, 60_000, HOUR, 60_000 * HOUR, Number.MAX_SAFE_INTEGER])(
  'bounds the delay of deletion after %d ms',
  (lifetime) => {
    const delay = deadlineOf(payloadsAt([0], lifetime)[0]!) - lifetime;
    expect(delay).toBeGreaterThanOrEqual(0);
    expect(delay).toBeLessThan(Math.max(1000, Math.min(24 * HOUR, lifetime / 16)));
  },
);

it('preserves only the held payloads of an expired file, until the hold ends', async () => {
  const { payloads, disk } = await openOnFakeDisk();
  payloads.add(payloadsAt(sequence(0, 4), HOUR));
  const holds = { revision: 1, isHeld: (version: number) => version % 2 === 1 };
  await payloads.expire(HOUR, holds);
  expect(await versionsOnDisk(disk)).toEqual([1, 3]);
  expect(await payloads.read([1, 3])).toEqual([1, 3].map(storedAt));
  expect(payloads.isExpiryDue(HOUR, holds)).toBe(false);
  await payloads.expire(HOUR, { revision: 2, isHeld: (version) => version === 3 });
  expect(await versionsOnDisk(disk)).toEqual([3]);
  await payloads.expire(HOUR);
  expect(await disk.list(SEGMENTS)).toEqual([]);
});

it('does not expire a payload that joins a file during its expiry', async () => {
  for (let ticks = 0; ticks < 40; ticks++) {
    const { payloads, flush } = await openOnFakeDisk();
    payloads.add(payloadsAt([0], HOUR));
    await flush();
    const expiry = payloads.expire(HOUR);
    for (let i = 0; i < ticks; i++) await Promise.resolve();
    payloads.add(payloadsAt([1], HOUR + 1));
    await Promise.all([expiry, flush()]);
    expect(await payloads.read([1])).toEqual([storedAt(1)]);
  }
});

it('lists missing payloads across a restart until they are added, erased or cleared', async () => {
  const { disk, db, ...first } = await openOnFakeDisk();
  first.payloads.add(payloadsAt([0, 5]));
  first.payloads.markMissing([0, 1, 2, 3, 4, 900, 901]);
  await first.flush();
  crashDisk(db);
  const { payloads } = await openOnFakeDisk({ disk, db });
  expect(await payloads.missing(3, 3)).toEqual([3, 4, 900]);
  payloads.add(payloadsAt([900, 1]));
  payloads.erase([2], 1000);
  payloads.clearMissing([3]);
  expect(await payloads.missing(0, 10)).toEqual([4, 901]);
  expect(await payloads.read([0, 1, 5, 900])).toEqual([0, 1, 5, 900].map(storedAt));
});

it('bounds the number of open files', async () => {
  const fake = createFakeDisk();
  let open = 0;
  const openReader: Disk['openReader'] = (path) => {
    open += 1;
    return { ...fake.openReader(path), close: () => void (open -= 1) };
  };
  const log = await openOnFakeDisk({ wrapFiles: () => diskFiles({ ...fake, openReader }, '/few', 16) });
  const versions = sequence(0, 32);
  log.payloads.add(versions.flatMap((version) => payloadsAt([version], version * 24 * HOUR)));
  await log.flush();
  expect(await log.payloads.read(versions)).toEqual(versions.map(storedAt));
  expect(open).toBe(16);
  await log.close();
  expect(open).toBe(0);
});

it('closes a file that a read opens during its removal', async () => {
  const fake = createFakeDisk();
  let open = 0;
  const openReader: Disk['openReader'] = (path) => {
    open += 1;
    return { ...fake.openReader(path), close: () => void (open -= 1) };
  };
  const remove: Disk['remove'] = (path) => files.readShared('erased', 0, 1).then(() => fake.remove(path));
  const files = diskFiles({ ...fake, openReader, remove }, '/files');
  await files.list();
  await files.write('erased', 0, Uint8Array.of(1));
  await files.remove('erased');
  expect(open).toBe(0);
});

it.each(seedList(2))('matches a model while flushes, purges and reads overlap, seed %d', async (seed) => {
  const random = seededRandom(seed);
  const { payloads, flush, disk } = await openOnFakeDisk();
  const added = new Set<number>();
  const erased = new Set<number>();
  const isPresent = (version: number) => added.has(version) && !erased.has(version);
  const some = (count: number) => sequence(0, count).map(() => 3 * random.below(500));
  const tasks: Promise<void>[] = [];
  for (let step = 0; step < 150; step++) {
    const adding = some(5);
    const erasing = some(1);
    const reading = some(5);
    payloads.add(payloadsAt(adding, random.below(3) * HOUR));
    payloads.erase(erasing, 2000);
    for (const version of adding) added.add(version);
    for (const version of erasing) erased.add(version);
    tasks.push(random.chance(0.3) ? payloads.purge() : flush(false));
    for (let ticks = random.below(150); ticks > 0; ticks--) await Promise.resolve();
    expect(await payloads.read(reading)).toEqual(
      reading.map((one) => (isPresent(one) ? storedAt(one) : undefined)),
    );
  }
  await Promise.all([...tasks, payloads.purge()]);
  expect(await versionsOnDisk(disk)).toEqual(sequence(0, 1500).filter(isPresent));
  expect(payloads.needsPurge).toBe(false);
});
