// Checks and repairs the files of one segment. A damaged file stays until its content is found.
//
// A sealed segment is reassembled from all copies and replaces the old files in one commit. In an
// unsealed one, entries are overwritten in place, while corrupt blocks and edited payloads are
// dropped and then refilled. Each of them is first shown to exist elsewhere, or its loss accepted.
import { type Copy } from '../../../archive/repair/copies.ts';
import { lossAmong } from '../../../archive/repair/loss.ts';
import { type Salvage } from '../../../archive/repair/salvage.ts';
import { QedError } from '../../../../core/base/errors.ts';
import { type MaintainedState, type StateReader } from '../../../state/state-machine.ts';
import { DamageError, despiteDamage, type Damage } from '../../../storage/sealed/damage.ts';
import { readObject, type EncodedObject, type VersionRange } from '../../../storage/sealed/object.ts';
import { split } from '../../../storage/segments/layout.ts';
import { filesOf } from '../../../storage/segments/sealed-files.ts';
import { type SealedSegment } from '../../../storage/segments/types.ts';
import { TILE_WIDTH } from '../../../../core/trees/history/position.ts';
import { type Refilled } from '../refill.ts';
import { refillRequired } from '../missing-payloads.ts';
import { copiesOf, salvageOf, type RepairContext } from './sources.ts';

/** The segment of a version, as far as it exists. */
export function segmentOf({ sealed, entries }: StateReader, version: number): VersionRange {
  const first = version - (version % sealed.segmentLength);
  return { first, end: Math.min(first + sealed.segmentLength, entries.size) };
}

/** Splits a range at the multiples of `step`. */
export function splitRange(range: VersionRange, step: number): VersionRange[] {
  return Array.from(split(range.first, range.end, step), ([first, end]) => ({ first, end }));
}

/** Reads the segment from disk, verifies all of it, and returns the first damage. */
export async function checkFiles(state: StateReader, range: VersionRange): Promise<Damage | undefined> {
  const { sealed, verifier } = state;
  const segment = sealed.at(range.first);
  verifier.reportDeleted(range);
  const damage = await damageOf(async () => {
    if (!segment) await despiteDamage(splitRange(range, TILE_WIDTH), sealed.checkUnsealed);
    else if (segment.isLocal) await verifier.checkSegment(segment);
  });
  // A rewrite deletes the files that it replaces.
  return sealed.at(range.first) === segment ? damage : checkFiles(state, range);
}

/**
 * Whether a segment's payloads may be damaged. A sweep asks for many segments, so sealed files are
 * only compared with their hashes. The archive has a verified copy of whatever else could be wrong.
 */
export async function hasDamagedPayloads(state: StateReader, range: VersionRange): Promise<boolean> {
  const { sealed, payloads } = state;
  const segment = sealed.at(range.first);
  const damage = segment
    ? await damageOf(async () => {
        for (const file of segment.payloads) await readObject(sealed.codec, file);
      })
    : await checkFiles(state, range);
  if (sealed.at(range.first) !== segment) return hasDamagedPayloads(state, range);
  return damage?.kind === 'payloads' || payloads.edited(range).length > 0;
}

/** Repairs all damage in the segment. Returns false if a rewrite has already removed it. */
export async function repairFiles(context: RepairContext, damage: Damage): Promise<boolean> {
  const { state } = context;
  const range = segmentOf(state, damage.first);
  const segment = state.sealed.at(range.first);
  if (segment?.isLocal === false) return false;
  // A read may have found the damage, and cannot tell a deleted file from an unreadable one.
  state.verifier.reportDeleted(range);
  await context.recentEdits.save();
  const copies = await copiesOf(context, range);
  // A sealed segment has unsealed files too, for payloads that arrived late.
  if (
    !segment ||
    !(filesOf(segment).some(({ name }) => name === damage.name) || (await checkFiles(state, range)))
  )
    return repairUnsealed(context, range, copies);
  await replaceSealed(state, segment, salvageOf(context, copies));
  // Only a check releases the quarantined versions.
  if (state.payloads.edited(range).length > 0) await checkFiles(state, range);
  return true;
}

async function replaceSealed(
  { sealed }: MaintainedState,
  segment: SealedSegment,
  salvage: Salvage,
): Promise<void> {
  async function* objects(): AsyncGenerator<EncodedObject> {
    if (sealed.at(segment.first) !== segment)
      throw new QedError('busy', 'the segment was rewritten during its repair');
    yield* salvage.segment(segment, (await sealed.absences(segment)).missing.length, segment.lost);
  }
  await sealed.install(
    segment.first,
    objects(),
    segment.payloads.map(({ name }) => name),
  );
}

async function repairUnsealed(
  context: RepairContext,
  range: VersionRange,
  copies: readonly Copy[],
): Promise<boolean> {
  const { state, signal } = context;
  const salvage = salvageOf(context, copies);
  const { sealed, maintenance } = state;
  const check = (bundle: VersionRange) => damageOf(() => sealed.checkUnsealed(bundle));
  const damaged: VersionRange[] = [];
  const lost: number[] = [];
  for (const bundle of splitRange(range, TILE_WIDTH)) {
    let damage = await check(bundle);
    if (damage) damaged.push(bundle);
    for (let end = 0; damage?.kind === 'entries' && damage.end > end; damage = await check(bundle)) {
      end = damage.end;
      const { first, entries, headers } = await salvage.requireBundle({ first: bundle.first, end });
      await sealed.repairUnsealed(first, entries, headers);
    }
    if (!damage) continue;
    const { missing } = await payloadsOf(state, bundle, salvage);
    const { missing: known } = await sealed.absences(bundle);
    lost.push(...missing.filter((version) => !known.includes(version)));
  }
  salvage.lose(lossAmong(lost));
  // Only now, because discarding a block also discards the other corrupt blocks of its file.
  for (const bundle of damaged) {
    let damage = await check(bundle);
    const edited = state.payloads.edited(bundle);
    if (damage?.kind === 'payloads' && edited.length > 0) {
      await maintenance.discardEdited(edited);
      damage = await check(bundle);
    }
    if (damage?.kind === 'payloads') await maintenance.discardDamaged(damage.first);
  }
  await refillRequired(context, range, () => copies, signal);
  for (const bundle of damaged) await sealed.checkUnsealed(bundle);
  return damaged.length > 0;
}

/** Refills missing payloads from local files, the archive, any backup and the peers. */
export function refillFromAnywhere(context: RepairContext, range: VersionRange): Promise<Refilled> {
  return refillRequired(context, range, () => copiesOf(context, range), context.signal);
}

function payloadsOf({ entries }: StateReader, { first, end }: VersionRange, salvage: Salvage) {
  return salvage.payloads({
    first,
    entries: entries.entries(first, end),
    headers: entries.headers(first, end),
  });
}

async function damageOf(read: () => Promise<void>): Promise<Damage | undefined> {
  try {
    await read();
    return undefined;
  } catch (error) {
    if (error instanceof DamageError) return error.damage;
    throw error;
  }
}
