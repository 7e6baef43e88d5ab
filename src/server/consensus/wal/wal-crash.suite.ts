// Compares the WAL with a reference model under random changes and power failures.
import { createFakeDisk, type FakeDisk, type Survival } from '../../../../testutils/fakes/fake-disk.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import {
  applyChange,
  applyToReference,
  difference,
  emptyReferenceWal,
  lastOf,
  nextChange,
  type WalChange,
  type ReferenceWal,
} from '../../../../testutils/reference/wal.ts';
import { openWal, type Wal } from './wal.ts';

const DIRECTORY = '/log';

function open(disk: FakeDisk): Promise<Wal> {
  return openWal({
    directory: DIRECTORY,
    disk,
    random: (length) => new Uint8Array(length).fill(7),
    segmentBytes: 500,
  });
}

/** A list of changes, and the expected states: one before the first change and one after each. */
interface Plan {
  readonly changes: readonly WalChange[];
  readonly references: readonly ReferenceWal[];
}

function plan(seed: number, count: number): Plan {
  const random = seededRandom(seed);
  const references = [emptyReferenceWal];
  const changes = Array.from({ length: count }, () => {
    const change = nextChange(references.at(-1)!, random);
    references.push(applyToReference(references.at(-1)!, change));
    return change;
  });
  return { changes, references };
}

/** Issues changes without awaiting them, until the disk fails. */
async function run(
  disk: FakeDisk,
  changes: readonly WalChange[],
): Promise<{ acknowledged: number; issued: number }> {
  const progress = { acknowledged: 0, issued: 0 };
  const wal = await open(disk).catch(() => undefined);
  if (!wal) return progress;
  const underWay: Promise<void>[] = [];
  for (const [at, change] of changes.entries()) {
    // Only durable records can be compacted. The next change may also depend on the new base.
    if (change.kind === 'compact') await Promise.all(underWay);
    if (wal.failure) break;
    progress.issued = at + 1;
    const response = applyChange(wal, change).then(
      () => void (progress.acknowledged = Math.max(progress.acknowledged, at + 1)),
      () => undefined,
    );
    underWay.push(response);
    if (change.kind === 'compact' || at % 3 === 0) await response;
  }
  await Promise.all(underWay);
  await wal.close().catch(() => undefined);
  return progress;
}

/**
 * Finds the expected state after a restart. It must be the one after some change between the last
 * acknowledged and the last issued one.
 */
function findReference(
  wal: Wal,
  references: readonly ReferenceWal[],
  { acknowledged, issued }: { readonly acknowledged: number; readonly issued: number },
): ReferenceWal {
  const differences: string[] = [];
  for (let at = acknowledged; at <= issued; at++) {
    // A compaction may take effect as soon as it is requested.
    const last = lastOf(references[at]!).index;
    const reference = { ...references[at]!, compacted: Math.min(last, references[issued]!.compacted) };
    const found = difference(wal, reference);
    if (found === undefined) return reference;
    differences.push(`after change ${at}: ${found}`);
  }
  throw new Error(differences.join('\n'));
}

async function crashAt({ changes, references }: Plan, step: number, survival: Survival): Promise<boolean> {
  const disk = createFakeDisk({ powerOffAt: step });
  const progress = await run(disk, changes);
  const random = seededRandom(step);
  const wal = await open(disk.restart(survival, random));
  let reference = findReference(wal, references, progress);
  const change = nextChange(reference, random);
  await applyChange(wal, change);
  reference = applyToReference(reference, change);
  if (difference(wal, reference) !== undefined)
    throw new Error(`after going on: ${difference(wal, reference)}`);
  await wal.close();
  return disk.steps < step;
}

/** Cuts the power at every `stride`th step. Each written byte is a step. */
export function walCrashSuite(stride: number, seeds: readonly number[]): void {
  it.each(seeds)('matches the reference model after random changes and reopenings, seed %i', async (seed) => {
    const { changes, references } = plan(seed, 200);
    let disk = createFakeDisk();
    let wal = await open(disk);
    const random = seededRandom(seed);
    for (const [at, change] of changes.entries()) {
      await applyChange(wal, change);
      expect(difference(wal, references[at + 1]!)).toBeUndefined();
      if (random.chance(0.9)) continue;
      await wal.close();
      disk = random.chance(0.5) ? disk : disk.restart('any', random);
      wal = await open(disk);
      expect(wal.cut).toBeUndefined();
      expect(difference(wal, references[at + 1]!)).toBeUndefined();
    }
    await wal.close();
  });

  it.each(['synced', 'written', 'any'] as const)(
    'recovers a valid state with all acknowledged writes after power loss (%s)',
    async (survival) => {
      const seed = { synced: 11, written: 12, any: 13 }[survival];
      const planned = plan(seed, 14);
      for (let step = 1; ; step += stride) {
        const isOver = await crashAt(planned, step, survival).catch((error: unknown) => {
          throw new Error(`seed ${seed}, step ${step}: ${String(error)}`, { cause: error });
        });
        if (isOver) break;
      }
    },
  );

  it('survives a crash during the recovery from a crash', async () => {
    const { changes, references } = plan(21, 30);
    for (let step = 400; step < 430; step += stride) {
      const first = createFakeDisk({ powerOffAt: step });
      const progress = await run(first, changes);
      for (let second = 1; ; second++) {
        const random = seededRandom(step * 1000 + second);
        const disk = first.restart('any', random);
        disk.faults = { powerOffAt: second };
        const opened = await open(disk).catch(() => undefined);
        const wal = await open(disk.restart('any', random));
        expect(lastOf(findReference(wal, references, progress))).toEqual(wal.last);
        if (opened) break;
      }
    }
  });
}
