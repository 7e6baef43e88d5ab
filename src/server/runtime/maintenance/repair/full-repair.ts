// The repair that an operator requests. It checks everything at once, also uses unreferenced
// objects, their old versions and a backup, and may replace the manifest.
import { parseObjectName } from '../../../archive/object-names.ts';
import { EmptyLocationError } from '../../../archive/publish/ownership.ts';
import { type Candidate } from '../../../archive/repair/copies.ts';
import { listObjects } from '../../../archive/repair/discover.ts';
import {
  countEvents,
  describeLosses,
  LossError,
  lossAmong,
  lossOf,
  LossTally,
  refusedBy,
  type Loss,
} from '../../../archive/repair/loss.ts';
import { type ObjectStore } from '../../../archive/store/object-store.ts';
import { QedError, hasCode } from '../../../../core/base/errors.ts';
import { backoffMs } from '../../../../core/base/retry.ts';
import { sleep } from '../../../../core/base/sleep.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';
import {
  acceptedParts,
  findEvictedLosses,
  rebuildManifest,
  repairDerived,
  repairObjects,
  snapshotAfterGaps,
  type ArchiveContext,
} from './archive-repair.ts';
import { splitRange, checkFiles, repairFiles, refillFromAnywhere } from './local-repair.ts';
import { lossesOf, missingIn } from './losses.ts';
import { type ScrubberOptions } from './scrubber.ts';
import { within, type RepairContext } from './sources.ts';
import { unlessDamaged, type Damage } from '../../../storage/sealed/damage.ts';
import { aroundGaps, countLost, mergeGaps, type Gaps } from '../../../storage/sealed/gaps.ts';
import { type SealedSegment } from '../../../storage/segments/types.ts';

/** Counts segments on the disk and in the archive separately. */
export interface RepairProgress {
  total: number;
  checked: number;
  repaired: number;
  /** Corrupt objects of `checkpoints/` that were replaced. */
  checkpoints: number;
  /** The events that this repair has given up. */
  lost: number;
  /** The gaps that remain, on the disk or in the archive. */
  gaps: Gaps;
  /** The segments with an accepted loss of payloads, on the disk or in the archive. */
  incomplete: Gaps;
  isManifestRebuilt: boolean;
  /** The location was empty, although the log had an archive. */
  isArchiveCreated: boolean;
  /** The files and objects that someone has edited or deleted. */
  tampered: readonly Damage[];
  /** On a follower, the management address of the leader, which alone checks the archive. */
  archiveLeftTo?: string;
}

interface Run {
  readonly progress: RepairProgress;
  /** Every loss that was not accepted before. */
  readonly tally: LossTally;
}

const ATTEMPTS_MAX = 10;
/** The log of the node names the others. */
const TAMPERED_MAX = 100;
const BACKOFF = { initialMs: 100, maxMs: 10_000 };

interface Means {
  readonly backup: ObjectStore | undefined;
  readonly acceptDataLoss: boolean | undefined;
}

export async function repairAll(
  options: ScrubberOptions,
  means: Means,
  progress: RepairProgress,
): Promise<void> {
  const { health } = options;
  await repairEverywhere(options, means, progress).finally(() => noteTampering(options, progress));
  for (const damage of health.status().damage) if (parseObjectName(damage.name)) health.clearDamage(damage);
}

/** Call it before clearing any damage, because a repair leaves no trace of an edit. */
function noteTampering({ health }: ScrubberOptions, progress: RepairProgress): void {
  const noted = new Set(progress.tampered.map(({ name }) => name));
  const added = health.status().damage.filter(({ name, tampering }) => tampering && !noted.has(name));
  progress.tampered = [...progress.tampered, ...added].slice(0, TAMPERED_MAX);
}

async function repairEverywhere(
  options: ScrubberOptions,
  means: Means,
  progress: RepairProgress,
): Promise<void> {
  const { backup, acceptDataLoss } = means;
  const { state, archive, engine } = options;
  const { sealed, entries } = state;
  const spare = backup ? await listObjects(backup) : [];
  if (backup && spare.length === 0)
    throw new QedError('not-found', `there is no archive at ${backup.name}`, {
      hint: 'Pass a location that the node can read. The node reads --from, with its own file system and credentials.',
    });
  const tally = new LossTally(sealed.segmentLength);
  const run = { progress, tally };
  const onLoss = acceptDataLoss ? (losses: readonly Loss[]) => tally.add(losses) : undefined;
  const listed = [...(archive ? await listObjects(archive.store) : []), ...spare];
  const context = { ...options, onLoss, listed };
  const local = splitRange({ first: sealed.evictedEnd, end: entries.size }, sealed.segmentLength);
  progress.total = local.length + (archive && engine.status().isLeader ? sealed.all().length : 0);

  const errors = await repairEach(local, run, (segment) => repairSegment(context, segment, run));
  const archiveErrors = !archive
    ? []
    : engine.status().isLeader
      ? await repairArchive({ ...context, ...archive }, spare, run)
      : leaveArchive(options, means, progress);
  const { accepted, unaccepted } = await lossesOf(state);
  // After a large loss, the loop that also sets it pauses for long.
  options.metrics.withheldPayloads.set(unaccepted);
  const contents = archive?.writer.contents;
  progress.gaps = mergeGaps([...accepted.entries, ...(contents?.lost ?? [])]);
  progress.incomplete = mergeGaps([...accepted.payloads, ...acceptedParts(contents)]);
  const losses = tally.all();
  if (acceptDataLoss) progress.lost = countEvents(losses);
  else if (losses.length > 0)
    errors.push(
      new QedError('block-damaged', describeLosses(losses), {
        hint: 'Start any other nodes, or run qed archive repair --from BACKUP. Without any copy, pass --accept-data-loss.',
      }),
    );
  errors.push(...archiveErrors);
  if (errors.length > 0) throw errors[0];
}

/** Returns whether the files of the segment have improved. */
async function repairSegment(
  context: RepairContext & ScrubberOptions,
  segment: VersionRange,
  { progress, tally }: Run,
): Promise<boolean> {
  const { state, health, signal, onLoss } = context;
  const { sealed } = state;
  signal.throwIfAborted();
  const gaps = (): Gaps => sealed.at(segment.first)?.lost ?? [];
  const oldGaps = gaps();
  const known = within(health.status().damage, segment).filter(({ name }) => !parseObjectName(name));
  const damage = known[0] ?? (await checkFiles(state, segment));
  if (damage) health.reportDamage(damage);
  const subject = damage ?? firstGap(sealed.at(segment.first));
  const refused = subject ? await refusedBy(retryBusy(context, () => repairFiles(context, subject))) : [];
  const isIntact = refused.length === 0;
  noteTampering(context, progress);
  if (subject && isIntact) for (const one of [subject, ...known]) health.clearDamage(one);
  // Consent would also cover what was missing before, so that is sought and counted in any case.
  const refill = () => refillFromAnywhere(context, segment);
  const { refilled = 0, outage } = (await (isIntact ? refill() : unlessDamaged(refill))) ?? {};
  const { unaccepted } = await missingIn(state, segment);
  const newGaps = gaps().flatMap((gap) => aroundGaps(oldGaps, gap));
  tally.add([...refused, ...lossOf(newGaps), ...lossAmong(unaccepted)]);
  if (unaccepted.length > 0 && onLoss && !outage)
    await sealed.acceptMissing(segment.first, (await sealed.absences(segment)).missing);
  return isIntact && (damage !== undefined || refilled > 0 || countLost(gaps()) < countLost(oldGaps));
}

async function repairArchive(
  context: ArchiveContext & ScrubberOptions,
  backup: readonly Candidate[],
  run: Run,
): Promise<unknown[]> {
  const { writer, health, state, listed, onLoss } = context;
  const { progress, tally } = run;
  health.checkWritable();
  try {
    await retryBusy(context, () => writer.takeOver());
  } catch (error) {
    if (!hasCode(error, 'archive-damaged')) throw error;
    // Old versions of its objects show that the location is the right one.
    const isEmpty = error instanceof EmptyLocationError && listed?.length === backup.length;
    if (isEmpty && !onLoss) throw await newArchiveError(context, tally);
    const refused = await refusedBy(
      rebuildManifest(context, backup, (isUploaded) => count(progress, isUploaded)),
    ).catch(async (cause: unknown) => {
      if (onLoss || !(cause instanceof QedError) || cause.code !== 'archive-foreign') throw cause;
      // The error's hint may suggest consenting to a loss, which would cover these losses too.
      const losses = await withEvicted(context, tally);
      if (losses.length > 0) cause.message += `; ${describeLosses(losses)}`;
      throw cause;
    });
    tally.add(refused);
    if (refused.length > 0) return [];
    progress.isManifestRebuilt = true;
    progress.isArchiveCreated = isEmpty;
    return finishArchive(context, progress);
  }
  const errors = await repairEach(state.sealed.all(), run, (segment) =>
    retryBusy(context, () => repairObjects(context, segment)),
  );
  const replaced = await retryBusy(context, () => repairDerived(context));
  if (replaced.length > 0) {
    context.logger.warn(`replaced the damaged ${replaced.join(', ')}`);
    progress.repaired += 1;
  }
  writer.requestSweep();
  return [...errors, ...(await finishArchive(context, progress))];
}

async function withEvicted(context: ArchiveContext, tally: LossTally): Promise<Loss[]> {
  tally.add(await findEvictedLosses(context));
  return tally.all();
}

/** A new archive gives up the old one, so it needs the same consent as a loss of events. */
async function newArchiveError(context: ArchiveContext, tally: LossTally): Promise<QedError> {
  const losses = await withEvicted(context, tally);
  return new EmptyLocationError(
    context.store.name,
    'block-damaged',
    'run qed archive repair --accept-data-loss, with --from if you have a copy. That starts a new archive, and erasures no longer reach the old archive',
    losses.length > 0 ? `; ${describeLosses(losses)}` : '; a new one would lose no event',
  );
}

/** Renews what depends on the segments. Returns the errors for what stays corrupt. */
async function finishArchive(
  context: ArchiveContext & ScrubberOptions,
  progress: RepairProgress,
): Promise<unknown[]> {
  const { writer, store, signal } = context;
  await retryBusy(context, () => snapshotAfterGaps(context));
  const { repaired, corrupt } = await writer.repairCheckpoints(signal);
  progress.checkpoints = repaired;
  return corrupt.map(
    (name) =>
      new QedError('archive-damaged', `${name} of ${store.name} is corrupt, and cannot be signed again`, {
        hint: 'Put the object back from a backup, or delete the object. No event depends on that object.',
      }),
  );
}

/** A backup may fill it. */
function firstGap(segment: SealedSegment | undefined): Damage | undefined {
  const gap = segment?.lost[0];
  return gap && { name: segment.entries.name, kind: 'entries', ...gap };
}

/** Continues past segments without an intact copy. Returns the errors that consent cannot cure. */
async function repairEach(
  segments: readonly VersionRange[],
  { progress, tally }: Run,
  repair: (segment: VersionRange) => Promise<boolean>,
): Promise<unknown[]> {
  const errors: unknown[] = [];
  for (const segment of segments) {
    try {
      count(progress, await repair(segment));
    } catch (error) {
      if (!hasCode(error, 'block-damaged')) throw error;
      if (error instanceof LossError) tally.add(error.losses);
      else errors.push(error);
    }
  }
  return errors;
}

/** A concurrent purge or takeover must not end a repair that has run for hours. */
async function retryBusy<Result>({ signal }: ScrubberOptions, step: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await step();
    } catch (error) {
      if (!hasCode(error, 'busy') || attempt === ATTEMPTS_MAX || signal.aborted) throw error;
      await sleep(backoffMs(attempt, BACKOFF), signal);
    }
  }
}

function count(progress: RepairProgress, isRepaired: boolean): void {
  progress.checked += 1;
  if (isRepaired) progress.repaired += 1;
}

/**
 * A follower's part ends with its own files. It returns an error only if the archive needed this
 * repair too: no leader checks it, a read has found it damaged, or the request was also about it.
 */
function leaveArchive(
  { identity, engine, health }: ScrubberOptions,
  { backup, acceptDataLoss }: Means,
  progress: RepairProgress,
): QedError[] {
  const leader = engine.leader();
  const damaged = health.status().damage.find(({ name }) => parseObjectName(name));
  const incomplete = (reason: string) =>
    new QedError(
      'no-leader',
      `the files of ${identity.nodeId} are intact now (segments repaired: ${progress.repaired}), but the archive was not checked: ${reason}`,
      { hint: leader ? `Repeat the command with --mgmt-endpoint ${leader.mgmtAddr}.` : 'Run qed status.' },
    );
  if (!leader) return [incomplete('only a leader can do that, and there is none')];
  if (damaged) return [incomplete(`only the leader can repair its damaged ${damaged.name}`)];
  if (backup || acceptDataLoss)
    return [incomplete(`only the leader can apply ${backup ? '--from' : '--accept-data-loss'} to it`)];
  progress.archiveLeftTo = leader.mgmtAddr;
  return [];
}
