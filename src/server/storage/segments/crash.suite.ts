import { createFakeDisk, type FakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import {
  batchAt,
  openOnFakeDisk,
  payloadsAt,
  sequence,
  storedAt,
  versionsOnDisk,
} from '../../../../testutils/fixtures/segments.ts';
import { concatAll, encodeHex } from '../../../core/crypto/encoding.ts';
import { crashDisk, type MemoryDisk } from '../memory.ts';
import { put } from '../store.ts';

export type Log = Awaited<ReturnType<typeof openOnFakeDisk>>;

const POSITION = Uint8Array.of(1);
export const BATCHES = sequence(0, 3).map((i) => batchAt(2 * i, 2 * i + 2));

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

export function crashedCopy({ values, undo }: MemoryDisk, keep: number): MemoryDisk {
  const copy = { values: new Map(values), undo: [...undo], holder: undefined };
  crashDisk(copy, keep);
  return copy;
}

/** Runs into the injected fault, then recovers from every kind of crash. */
export async function expectRecovery(log: Log, code = 'store-failed'): Promise<void> {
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

export async function withoutFaults(): Promise<FakeDisk> {
  const log = await openOnFakeDisk();
  await run(log);
  return log.disk;
}

/** Cuts the power at every `stride`th step of the final rewrites, and at some earlier bytes. */
export async function expectPowerFailureRecovery(stride: number): Promise<void> {
  const { steps } = await withoutFaults();
  for (let back = 1; back < steps; back += back < 150 ? stride : 47)
    await expectRecovery(await openOnFakeDisk({ disk: createFakeDisk({ powerOffAt: steps - back }) }));
}
