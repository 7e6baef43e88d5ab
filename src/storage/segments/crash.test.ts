import { createFakeDisk, type FakeDisk } from '../../../testutils/fakes/fake-disk.ts';
import { breakWrite } from '../../../testutils/fakes/faulty-store.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import {
  batchAt,
  openOnFakeDisk,
  payloadsAt,
  SEGMENTS,
  sequence,
  storedAt,
  versionsOnDisk,
} from '../../../testutils/fixtures/segments.ts';
import { concatAll, encodeHex } from '../../crypto/encoding.ts';
import { crashDisk, type MemoryDisk } from '../memory.ts';
import { put } from './layout.ts';

type Log = Awaited<ReturnType<typeof openOnFakeDisk>>;

const POSITION = Uint8Array.of(1);
const BATCHES = sequence(0, 3).map((i) => batchAt(2 * i, 2 * i + 2));
const [ENTRIES, PAYLOADS] = [`${SEGMENTS}/0000000000.entries`, `${SEGMENTS}/0000000000.payloads`];
const CORRUPT = { code: 'store-corrupt' };

/** Resumes at the stored position, like a node. Odd versions expire, 2 is erased and 3 is held. */
async function run({ entries, payloads, writeBuffer, flush }: Log, done = new Set<string>()): Promise<void> {
  for (let i = writeBuffer.get(POSITION)?.[0] ?? 0; i < BATCHES.length; i++) {
    entries.append(...BATCHES[i]!);
    payloads.add([...payloadsAt([2 * i]), ...payloadsAt([2 * i + 1], 1000)]);
    if (i === 2) payloads.erase([2], 5);
    writeBuffer.add([put(POSITION, Uint8Array.of(i + 1))]);
    await flush(i === 0);
    done.add('first batch');
  }
  if (payloads.needsPurge) await payloads.purge();
  done.add('purge');
  await payloads.expire(1000, { revision: 0, isHeld: (version) => version === 3 });
}

async function expectState(
  { entries, payloads, disk }: Log,
  batches: number,
  versions: number[],
): Promise<void> {
  const expected = concatAll(BATCHES.slice(0, batches).map(([bytes]) => bytes));
  expect(encodeHex(entries.entries(0, entries.size))).toBe(encodeHex(expected));
  expect(JSON.stringify(await payloads.read(versions))).toBe(JSON.stringify(versions.map(storedAt)));
  const unowned = (await versionsOnDisk(disk)).filter((version) => !payloads.has(version));
  expect(unowned.filter((version) => version !== 2 || !payloads.needsPurge)).toEqual([]);
}

function crashedCopy({ values, undo }: MemoryDisk, keep: number): MemoryDisk {
  const copy = { values: new Map(values), undo: [...undo], holder: undefined };
  crashDisk(copy, keep);
  return copy;
}

/** Runs into the injected fault, then recovers from every kind of crash. */
async function expectRecovery(log: Log, code = 'store-failed'): Promise<void> {
  const done = new Set<string>();
  await expect(run(log, done)).rejects.toMatchObject({ code });
  for (const survival of ['synced', 'written', 'any'] as const) {
    for (let keep = 0; keep <= log.db.undo.length; keep++) {
      const disk = log.disk.restart(survival, seededRandom(log.disk.steps + keep));
      if (done.has('purge')) expect(await versionsOnDisk(disk)).not.toContain(2);
      const reopened = await openOnFakeDisk({ disk, db: crashedCopy(log.db, keep) });
      const batches = reopened.store.get(POSITION)?.[0] ?? 0;
      expect(batches).toBeGreaterThanOrEqual(done.has('purge') ? 3 : done.size);
      const afterErasure = done.has('purge') ? [0, 3, 4] : [0, 1, 3, 4, 5];
      await expectState(reopened, batches, batches < 3 ? sequence(0, 2 * batches) : afterErasure);
      await run(reopened);
      await expectState(reopened, 3, [0, 3, 4]);
      expect(await versionsOnDisk(disk)).toEqual([0, 3, 4]);
    }
  }
}

async function withoutFaults(): Promise<FakeDisk> {
  const log = await openOnFakeDisk();
  await run(log);
  return log.disk;
}

it('recovers from a power failure during appends, an erasure and an expiry', async () => {
  const { steps } = await withoutFaults();
  // Every step of the rewrites, which come last, and a sample of the bytes before them.
  for (let powerOffAt = 1; powerOffAt < steps; powerOffAt += powerOffAt < steps - 150 ? 47 : 1)
    await expectRecovery(await openOnFakeDisk({ disk: createFakeDisk({ powerOffAt }) }));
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
  for (let capacity = 0; capacity < 1000; capacity += 53) {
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
    await expect(reopen(log).then(read)).rejects.toMatchObject(CORRUPT);
  }
});

it('erases from a corrupt block, and lists its other payloads as withheld', async () => {
  const { payloads, disk } = await flushedLog();
  disk.corrupt(PAYLOADS, (bytes) => bytes.with(0, 255));
  payloads.erase([0], 2);
  await payloads.purge();
  expect([await versionsOnDisk(disk), await payloads.withheld(0, 9)]).toEqual([[], [1]]);
});

it.each([ENTRIES, PAYLOADS])('does not open if %s is short or missing', async (path) => {
  const log = await flushedLog();
  log.disk.corrupt(path, (bytes) => bytes.slice(0, -1));
  await expect(reopen(log)).rejects.toMatchObject(CORRUPT);
  await log.disk.remove(path);
  await expect(reopen(log)).rejects.toMatchObject(CORRUPT);
});

it('leaves the files untouched if their database is missing', async () => {
  const { disk } = await flushedLog();
  await expect(openOnFakeDisk({ disk })).rejects.toMatchObject(CORRUPT);
  expect(await versionsOnDisk(disk)).toEqual([0, 1]);
});
