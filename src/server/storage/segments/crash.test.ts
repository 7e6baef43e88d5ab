import { createFakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { breakWrite } from '../../../../testutils/fakes/faulty-store.ts';
import {
  openOnFakeDisk,
  payloadsAt,
  SEGMENTS,
  sequence,
  versionsOnDisk,
} from '../../../../testutils/fixtures/segments.ts';
import {
  BATCHES,
  crashedCopy,
  expectPowerFailureRecovery,
  expectRecovery,
  type Log,
  withoutFaults,
} from './crash.suite.ts';

const ENTRIES = `${SEGMENTS}/0000000000.entries`;
const PAYLOADS = `${SEGMENTS}/0000000000.payloads`;
const CORRUPT = { code: 'store-corrupt' };

it('recovers from a power failure during appends, an erasure and an expiry', async () => {
  await expectPowerFailureRecovery(11);
});

it('recovers from each failed sync', async () => {
  const { syncs } = await withoutFaults();
  for (const failSync of sequence(1, syncs + 1))
    await expectRecovery(await openOnFakeDisk({ disk: createFakeDisk({ failSync }) }));
});

it.each(['lost', 'done'] as const)(
  'recovers from each failed write to the store that was %s',
  async (kind) => {
    for (const which of sequence(0, 9))
      await expectRecovery(
        await openOnFakeDisk({ wrapStore: (store) => breakWrite(store, which, kind, () => false) }),
      );
  },
);

it('rejects all flushes after the disk was full, and recovers', async () => {
  for (let capacity = 0; capacity < 1000; capacity += 159) {
    const log = await openOnFakeDisk({ disk: createFakeDisk({ capacity }) });
    await expectRecovery(log, 'store-full');
    log.disk.faults = {};
    await expect(log.flush()).rejects.toMatchObject({ code: 'store-full' });
  }
});

async function flushedLog(): Promise<Log> {
  const log = await openOnFakeDisk();
  log.entries.append(...BATCHES[0]!);
  log.payloads.add(payloadsAt([0, 1]));
  await log.flush();
  return log;
}

const reopen = ({ disk, db }: Log) => openOnFakeDisk({ disk, db: crashedCopy(db, 0) });

it('retries a rewrite that found the disk full', async () => {
  const { payloads, disk } = await flushedLog();
  disk.faults = { capacity: 0 };
  payloads.erase([0], 2);
  await expect(payloads.purge()).rejects.toMatchObject({ code: 'store-full' });
  expect([payloads.needsPurge, (await disk.list(SEGMENTS)).length]).toEqual([true, 2]);
  disk.faults = {};
  await payloads.purge();
  expect(await versionsOnDisk(disk)).toEqual([1]);
});

it('retries the deletion of a rewritten file', async () => {
  const { payloads, disk } = await flushedLog();
  disk.faults = { powerOffAt: disk.steps };
  payloads.erase([0, 1], 2);
  await expect(payloads.purge()).rejects.toThrow('cannot remove');
  disk.faults = {};
  await payloads.purge();
  expect(await versionsOnDisk(disk)).toEqual([]);
});

it.each([ENTRIES, PAYLOADS])('detects every flipped byte in %s', async (path) => {
  const log = await flushedLog();
  const intact = log.disk.contents(path);
  const read = async ({ entries, payloads }: Log) => [entries.header(0), await payloads.read([0])];
  await read(await reopen(log));
  for (const [at, byte] of intact.entries()) {
    log.disk.corrupt(path, () => intact.with(at, byte ^ (1 << (at % 8))));
    await expect(reopen(log).then(read)).rejects.toMatchObject({
      code: 'block-damaged',
      damage: { first: 0, end: 2 },
    });
  }
});

it('erases from a corrupt block, and lists its other payloads as missing', async () => {
  const { payloads, disk } = await flushedLog();
  disk.corrupt(PAYLOADS, (bytes) => bytes.with(0, 255));
  payloads.erase([0], 2);
  await payloads.purge();
  expect([await versionsOnDisk(disk), await payloads.missing(0, 9)]).toEqual([[], [1]]);
});

it.each([ENTRIES, PAYLOADS])('treats a short or missing %s as corrupt blocks', async (path) => {
  for (const isMissing of [false, true]) {
    const log = await flushedLog();
    const { length } = await log.disk.read(path);
    if (isMissing) await log.disk.remove(path);
    else log.disk.corrupt(path, (bytes) => bytes.slice(0, 3));
    const { sealed, disk } = await reopen(log);
    expect(await disk.read(path)).toHaveLength(length);
    await expect(sealed.checkUnsealed({ first: 0, end: 2 })).rejects.toMatchObject({ code: 'block-damaged' });
  }
});

it('leaves the files untouched if their database names a predecessor of one', async () => {
  const log = await flushedLog();
  await log.disk.rename(PAYLOADS, `${SEGMENTS}/0000000001.payloads`);
  await expect(reopen(log)).rejects.toMatchObject(CORRUPT);
  expect(await versionsOnDisk(log.disk)).toEqual([0, 1]);
});

it('leaves the files untouched if their database is missing', async () => {
  const { disk } = await flushedLog();
  await expect(openOnFakeDisk({ disk })).rejects.toMatchObject(CORRUPT);
  expect(await versionsOnDisk(disk)).toEqual([0, 1]);
});
