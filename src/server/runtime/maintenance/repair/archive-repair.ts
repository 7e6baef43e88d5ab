// Checks the objects of the archive, uploads damaged ones again, and rebuilds a lost manifest.
//
// A segment is always reassembled from all its copies, the archive's own objects included, and
// replaced in one commit together with its gaps. So a repair never leaves less than it found, and
// the manifest lists exactly the placeholders that its objects have.
//
// An upload needs consent (--accept-data-loss) for every loss beyond those in this table:
//
//   the upload is for                      payloads that are              gaps known to
//   a background repair                    already missing, or accepted   manifest or disk
//   a requested repair, local segment      already missing, or accepted   manifest or disk
//   a requested repair, evicted segment    accepted in the manifest       manifest
//   a rebuild of the manifest              accepted on the disk           disk
//
// Tolerating a loss does not accept it. The manifest marks missing payloads as accepted only with
// consent, or if no more are missing than were accepted before.
import {
  matchesRef,
  type ArchivedObject,
  type Contents,
  type ObjectRef,
  type Part,
} from '../../../archive/manifest.ts';
import { type ArchiveWriter, type Transaction } from '../../../archive/publish/archive-writer.ts';
import { readManifest } from '../../../archive/read/layout.ts';
import { objectCopies, type Candidate } from '../../../archive/repair/copies.ts';
import { listObjects, type ListedObject } from '../../../archive/repair/discover.ts';
import { LossError, refusedBy, type Loss } from '../../../archive/repair/loss.ts';
import { type ObjectStore } from '../../../archive/store/object-store.ts';
import { QedError } from '../../../../core/base/errors.ts';
import { equalBytes } from '../../../../core/crypto/encoding.ts';
import { type Damage } from '../../../storage/sealed/damage.ts';
import { describeObject, type VersionRange } from '../../../storage/sealed/object.ts';
import { split } from '../../../storage/segments/layout.ts';
import { type SealedSegment } from '../../../storage/segments/types.ts';
import { TILE_WIDTH } from '../../../../core/trees/history/position.ts';
import { missingIn } from './losses.ts';
import { copiesOf, salvageOf, within, type RepairContext } from './sources.ts';
import { publishSnapshot } from '../../../archive/snapshots.ts';
import {
  aroundGaps,
  countLost,
  gapsOf,
  gapsWithin,
  mergeGaps,
  type Gaps,
} from '../../../storage/sealed/gaps.ts';
import { hasMissing, incompleteParts } from '../unreferenced-objects.ts';

export interface ArchiveContext extends RepairContext {
  readonly store: ObjectStore;
  readonly writer: ArchiveWriter;
}

/** What a segment lacked before, and may lack again without consent. */
interface KnownLoss {
  readonly missing: number;
  /** How many of the missing payloads an operator has given up. */
  readonly accepted: number;
  readonly gaps: Gaps;
}

const SNAPSHOT_POLL_MS = 100;

function contentsOf({ writer, store }: ArchiveContext): Contents {
  if (writer.contents) return writer.contents;
  throw new QedError('busy', `this node is not the current writer of ${store.name}`);
}

function totalOf(objects: readonly ArchivedObject[], field: 'count' | 'erased' | 'withheld'): number {
  return objects.reduce((sum, object) => sum + (object.kind === 'payloads' ? object[field] : 0), 0);
}

async function firstDamaged<Ref extends ObjectRef>(
  { store, signal }: ArchiveContext,
  refs: readonly Ref[],
): Promise<Ref | undefined> {
  for (const ref of refs) {
    signal.throwIfAborted();
    const stored = await store.get(ref.name);
    if (!stored || !matchesRef(stored.bytes, ref)) return ref;
  }
  return undefined;
}

/** The segments of the archive whose missing payloads an operator has given up. */
export function acceptedParts(contents: Contents | undefined): Part[] {
  return incompleteParts(contents).filter((part) => part.isLossAccepted);
}

/** Reads all the objects, so that decay in one hides no edit of another. */
async function damageAmong(context: ArchiveContext, objects: readonly ArchivedObject[]): Promise<Damage[]> {
  const { sealed, verifier } = context.state;
  const { lost } = contentsOf(context);
  const found: Damage[] = [];
  for (const descriptor of objects) {
    context.signal.throwIfAborted();
    const bytes = (await context.store.get(descriptor.name))?.bytes;
    if (!bytes) found.push(descriptor);
    else if (!matchesRef(bytes, descriptor))
      found.push(verifier.rejectObject(descriptor, bytes, lost).damage);
    // A placeholder that the manifest does not list is a loss that nobody has accepted.
    else if (gapsOf(sealed.codec, { descriptor, bytes }).some((gap) => aroundGaps(lost, gap).length > 0))
      found.push(descriptor);
  }
  return found;
}

/** Reads a sealed segment from the archive, and returns the first damage. */
export async function checkObjects(
  context: ArchiveContext,
  range: VersionRange,
): Promise<Damage | undefined> {
  const [part] = within(contentsOf(context).segments, range);
  return (await damageAmong(context, part?.objects ?? []))[0];
}

async function acceptedOnDisk({ state }: RepairContext, segment: SealedSegment): Promise<number> {
  return segment.isLocal ? (await missingIn(state, segment)).acceptedCount : 0;
}

/** The losses that a repair tolerates: the first three rows of the table. */
async function knownToRepair(
  context: RepairContext,
  part: Part,
  segment: SealedSegment,
  manifestGaps: Gaps,
): Promise<KnownLoss> {
  const missing = totalOf(part.objects, 'withheld');
  const accepted = Math.max(part.isLossAccepted ? missing : 0, await acceptedOnDisk(context, segment));
  const isRequested = context.listed !== undefined;
  // A requested repair reports every unaccepted loss. It has counted those of local segments.
  if (isRequested && !segment.isLocal) return { missing: accepted, accepted, gaps: manifestGaps };
  return {
    missing: Math.max(missing, accepted),
    accepted,
    gaps: mergeGaps([...manifestGaps, ...segment.lost]),
  };
}

/** The losses that a rebuild tolerates. It has no manifest to rely on. */
async function knownToRebuild(context: RepairContext, segment: SealedSegment): Promise<KnownLoss> {
  const accepted = await acceptedOnDisk(context, segment);
  return { missing: accepted, accepted, gaps: segment.lost };
}

/**
 * Uploads a segment again if it is damaged, or lacks events that a listed object may supply.
 * Returns whether that has improved it.
 */
export async function repairObjects(context: ArchiveContext, range: VersionRange): Promise<boolean> {
  const { segments, lost } = contentsOf(context);
  const [part] = within(segments, range);
  if (!part) return false;
  const local = context.state.sealed.at(part.first);
  if (!local) throw new QedError('busy', `this node has not sealed version ${part.first} yet`);
  const lacked = totalOf(part.objects, 'withheld') + countLost(gapsWithin(lost, part));
  let isImproved = (await checkObjects(context, range)) !== undefined;
  if (!isImproved && !(lacked > 0 && context.listed)) return false;
  const known = await knownToRepair(context, part, local, lost);
  await context.writer.update(async (transaction) => {
    const repaired = await upload(context, transaction, part, known);
    isImproved ||= totalOf(repaired.part.objects, 'withheld') + countLost(repaired.lost) < lacked;
    return (latest) => {
      if (!latest.segments.includes(part))
        throw new QedError('busy', 'the segment was rewritten during its repair');
      const others = latest.lost.flatMap((gap) => aroundGaps([part], gap));
      return {
        ...latest,
        segments: latest.segments.map((one) => (one === part ? repaired.part : one)),
        lost: mergeGaps([...others, ...repaired.lost]),
      };
    };
  });
  return isImproved;
}

/**
 * No replay passes a gap, or an erasure that names lost versions. So joins and restores need a
 * state snapshot from after the loss, and a repair that leaves a gap is not done without one.
 */
export async function snapshotAfterGaps(context: ArchiveContext): Promise<void> {
  const { writer, state, signal } = context;
  // After a rebuild, this takes over again.
  await writer.publish();
  const { lost, snapshots } = contentsOf(context);
  if (lost.length === 0 || snapshots.some(({ size }) => size === state.balloon.size)) return;
  await publishSnapshot(writer, state, { pollMs: SNAPSHOT_POLL_MS, signal });
}

/**
 * Checks catalog pages, state snapshots and the tail. The leader can produce all of them again.
 * Returns the names of the damaged objects that it has replaced.
 */
export async function repairDerived(context: ArchiveContext): Promise<string[]> {
  const { writer, store, identity } = context;
  const { catalog, tail, snapshots } = await readManifest(store, identity.signer.verifier);
  const [tailObject] = await damageAmong(
    context,
    tail.flatMap(({ objects }) => objects),
  );
  const page = await firstDamaged(context, catalog);
  const statePart = await firstDamaged(
    context,
    snapshots.flatMap(({ parts }) => parts),
  );
  const edit = (latest: Contents): Contents => ({
    ...latest,
    // The writer skips only the pages and tail parts that are identical to its own.
    segments: page ? latest.segments.map((part) => ({ ...part })) : latest.segments,
    tail: tailObject ? latest.tail.map((part) => ({ ...part })) : latest.tail,
    snapshots: latest.snapshots.filter(({ parts }) => parts.every(({ name }) => name !== statePart?.name)),
  });
  const damaged = [tailObject, page, statePart].flatMap((object) => object?.name ?? []);
  if (damaged.length === 0) return [];
  // A publication deletes the objects that it replaces, which is no damage.
  const now = await readManifest(store, identity.signer.verifier);
  const current = [
    ...now.tail.flatMap(({ objects }) => objects),
    ...now.catalog,
    ...now.snapshots.flatMap(({ parts }) => parts),
  ];
  await writer.update(() => Promise.resolve(edit));
  await writer.publish();
  return damaged.filter((name) => current.some((object) => object.name === name));
}

/** Replaces the manifest, whatever its state. `onSegment` is told if one was uploaded again. */
export function rebuildManifest(
  context: ArchiveContext,
  backup: readonly Candidate[],
  onSegment: (isUploaded: boolean) => void,
): Promise<void> {
  const { state, store, writer } = context;
  return writer.rebuild(async (transaction) => {
    const purged = state.entries.size;
    const listed = await listObjects(store);
    const current = listed.filter(({ version }) => version === undefined);
    if (!context.onLoss) await checkOwnHistory(context, current);
    const sources = { ...context, listed: [...listed, ...backup] };
    const segments: Part[] = [];
    const lost: VersionRange[] = [];
    const refused: Loss[] = [];
    async function include(segment: SealedSegment): Promise<void> {
      const intact = await intactPart(context, segment, within(current, segment));
      const known = await knownToRebuild(context, segment);
      const found = intact ? { part: intact, lost: [] } : await upload(sources, transaction, segment, known);
      segments.push(found.part);
      lost.push(...found.lost);
      onSegment(!intact);
    }
    for (const segment of state.sealed.all()) refused.push(...(await refusedBy(include(segment))));
    if (refused.length > 0) throw new LossError(refused);
    return { segments, lost: mergeGaps(lost), purged };
  });
}

/** What a new archive would lack of the evicted segments. Writes nothing. */
export async function findEvictedLosses(context: RepairContext): Promise<Loss[]> {
  async function salvage(segment: SealedSegment): Promise<void> {
    const objects = salvageOf(context, await copiesOf(context, segment)).segment(segment, 0, segment.lost);
    while (!(await objects.next()).done);
  }
  const losses: Loss[] = [];
  for (const segment of context.state.sealed.all())
    if (!segment.isLocal) losses.push(...(await refusedBy(salvage(segment))));
  return losses;
}

/** The next sweep deletes all other objects, so they must not be of a longer log or another one. */
async function checkOwnHistory(context: ArchiveContext, listed: readonly ListedObject[]): Promise<void> {
  const { state, store } = context;
  const candidates = listed.filter(({ kind }) => kind === 'entries');
  for (const candidate of candidates.toSorted((a, b) => b.first - a.first || b.epoch - a.epoch)) {
    const object = await describe(context, candidate);
    if (!object) continue;
    const first = object.end - 1 - ((object.end - 1) % TILE_WIDTH);
    const range = { first, end: object.end };
    const copies = objectCopies([candidate]);
    if (!(await copies[0]!.bundle(range))) continue;
    // An evicted segment has no local hashes for a part of a bundle.
    if (range.end % TILE_WIDTH !== 0 && first < state.sealed.evictedEnd) continue;
    if (range.end <= state.entries.size && (await salvageOf(context, copies).bundle(range))) return;
    throw new QedError('archive-foreign', `${object.name} of ${store.name} has events that this log lacks`, {
      hint: 'Check the location, and see docs/guides/recovery.md. To delete these events, pass --accept-data-loss.',
    });
  }
}

async function describe(
  { state }: RepairContext,
  { name, read }: Candidate,
): Promise<ArchivedObject | undefined> {
  const bytes = await read();
  const descriptor = bytes && describeObject(state.sealed.codec, bytes);
  return descriptor && { ...descriptor, name };
}

/** The listed objects, if they hold exactly what the segment must. */
async function intactPart(
  context: RepairContext,
  segment: SealedSegment,
  listed: readonly ListedObject[],
): Promise<Part | undefined> {
  const objects: ArchivedObject[] = [];
  for (const candidate of listed) {
    const object = await describe(context, candidate);
    if (!object || object.first < segment.first || object.end > segment.end) return undefined;
    objects.push(object);
  }
  const [entries, ...others] = objects.filter(({ kind }) => kind === 'entries');
  if (!entries || others.length > 0 || !equalBytes(entries.sha256, segment.entries.descriptor.sha256))
    return undefined;
  const salvage = salvageOf(context, objectCopies(listed));
  let count = 0;
  for (const [first, end] of split(segment.first, segment.end, TILE_WIDTH)) {
    await context.state.sealed.codec.pause();
    const bundle = await salvage.bundle({ first, end });
    const found = bundle && (await salvage.payloads(bundle));
    if (!found || found.missing.length > 0) return undefined;
    count += found.rows.length;
  }
  const { erased } = await context.state.sealed.absences(segment);
  const isExact =
    totalOf(objects, 'count') === count &&
    totalOf(objects, 'erased') === erased.size &&
    totalOf(objects, 'withheld') === 0;
  return isExact ? { first: segment.first, end: segment.end, objects } : undefined;
}

async function upload(
  context: RepairContext,
  transaction: Transaction,
  { first, end }: VersionRange,
  known: KnownLoss,
): Promise<{ readonly part: Part; readonly lost: Gaps }> {
  const salvage = salvageOf(context, await copiesOf(context, { first, end }));
  const objects: ArchivedObject[] = [];
  const lost: VersionRange[] = [];
  for await (const object of salvage.segment({ first, end }, known.missing, known.gaps)) {
    lost.push(...gapsOf(context.state.sealed.codec, object));
    objects.push({ ...object.descriptor, ...(await transaction.upload(object.descriptor, object.bytes)) });
  }
  const part = { first, end, objects };
  const isAccepted =
    hasMissing(part) && (context.onLoss !== undefined || totalOf(objects, 'withheld') <= known.accepted);
  return { part: isAccepted ? { ...part, isLossAccepted: true } : part, lost };
}
