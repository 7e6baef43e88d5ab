// The repair that an operator requests. It checks everything at once, also uses unreferenced
// objects, their old versions and a backup, and may replace the manifest.
import { parseObjectName } from '../../../archive/object-names.ts';
import { emptyLocationError } from '../../../archive/publish/ownership.ts';
import { type Candidate } from '../../../archive/repair/copies.ts';
import { listObjects } from '../../../archive/repair/discover.ts';
import { type ObjectStore } from '../../../archive/store/object-store.ts';
import { QedError, hasCode } from '../../../base/errors.ts';
import { backoffMs } from '../../../base/retry.ts';
import { sleep } from '../../../base/sleep.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';
import { split } from '../../../storage/segments/layout.ts';
import {
  rebuildManifest,
  repairDerived,
  repairObjects,
  snapshotAfterGaps,
  type ArchiveContext,
} from './archive-repair.ts';
import { checkFiles, repairFiles, restoreFromAnywhere } from './local-repair.ts';
import { type ScrubberOptions } from './scrubber.ts';
import { within } from './sources.ts';
import { type Damage } from '../../../storage/sealed/damage.ts';
import { mergeGaps, type Gaps } from '../../../storage/sealed/gaps.ts';
import { type SealedSegment } from '../../../storage/segments/types.ts';

/** Counts segments on the disk and in the archive separately. */
export interface RepairProgress {
  total: number;
  checked: number;
  repaired: number;
  /** Corrupt objects of `checkpoints/` that were replaced. */
  checkpoints: number;
  /** Events without an intact copy. The disk and the archive may each count one. */
  lost: number;
  /** Those that remain, on the disk or in the archive. */
  gaps: Gaps;
  isManifestRebuilt: boolean;
}

const ATTEMPTS_MAX = 10;
const BACKOFF = { initialMs: 100, maxMs: 10_000 };

export async function repairAll(
  options: ScrubberOptions,
  backup: ObjectStore | undefined,
  progress: RepairProgress,
): Promise<void> {
  const { state, health, archive, engine } = options;
  const { sealed, entries } = state;
  const spare = backup ? await listObjects(backup) : [];
  if (backup && spare.length === 0)
    throw new QedError('not-found', `there is no archive at ${backup.name}`, {
      hint: 'The node reads --from, with its own file system and credentials.',
    });
  const context = { ...options, listed: [...(archive ? await listObjects(archive.store) : []), ...spare] };
  const local = Array.from(split(sealed.evictedEnd, entries.size, sealed.segmentLength), ([first, end]) => ({
    first,
    end,
  }));
  progress.total = local.length + (archive ? sealed.all().length : 0);

  let withheld = 0;
  const losses = await repairEach(local, progress, async (segment) => {
    options.signal.throwIfAborted();
    const known = within(health.status().damage, segment).filter(({ name }) => !parseObjectName(name));
    const damage = known[0] ?? (await checkFiles(state, segment));
    if (damage) health.reportDamage(damage);
    const subject = damage ?? firstGap(sealed.at(segment.first));
    if (subject) {
      await retryBusy(context, () => repairFiles(context, subject));
      for (const one of [subject, ...known]) health.clearDamage(one);
    }
    const { restored, missing, outage } = await restoreFromAnywhere(context, segment);
    if (missing > 0 && options.onLoss && !outage)
      await sealed.acceptMissing(segment.first, (await sealed.absences(segment)).missing);
    withheld += missing;
    return subject !== undefined || restored > 0;
  });
  // Not the sum: a loss that was just accepted is withheld too.
  progress.lost = Math.max(progress.lost, withheld);
  if (archive && engine.status().isLeader)
    losses.push(...(await repairArchive({ ...context, ...archive }, spare, progress)));
  else if (archive) losses.push(notLeader(options));
  progress.gaps = mergeGaps([...sealed.lost(), ...(archive?.writer.contents?.lost ?? [])]);
  if (losses.length > 0) throw losses[0];
  for (const damage of health.status().damage) if (parseObjectName(damage.name)) health.clearDamage(damage);
  if (withheld > 0 && !options.onLoss)
    throw new QedError('payload-withheld', `found no intact copy of ${withheld} of the payloads`, {
      hint: 'Start the other nodes, or run qed archive repair --from BACKUP. Without any copy, pass --accept-data-loss.',
    });
}

async function repairArchive(
  context: ArchiveContext & ScrubberOptions,
  backup: readonly Candidate[],
  progress: RepairProgress,
): Promise<unknown[]> {
  const { writer, health, state, store, listed } = context;
  health.checkWritable();
  try {
    await retryBusy(context, () => writer.takeOver());
  } catch (error) {
    if (!hasCode(error, 'archive-damaged')) throw error;
    const onSegment = (isUploaded: boolean) => count(progress, isUploaded);
    await rebuildManifest(context, backup, onSegment).catch((cause: unknown) => {
      const isSuspect = listed?.length === 0 && state.sealed.evictedEnd > 0;
      if (!isSuspect || !hasCode(cause, 'block-damaged')) throw cause;
      throw emptyLocationError(store.name, 'block-damaged', 'pass --from BACKUP or --accept-data-loss');
    });
    progress.isManifestRebuilt = true;
    return finishArchive(context, progress);
  }
  const losses = await repairEach(state.sealed.all(), progress, (segment) =>
    retryBusy(context, () => repairObjects(context, segment)),
  );
  await retryBusy(context, () => repairDerived(context));
  writer.requestSweep();
  return [...losses, ...(await finishArchive(context, progress))];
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
        hint: 'Put it back from a backup, or delete it. No event depends on it.',
      }),
  );
}

/** A backup may fill it. */
function firstGap(segment: SealedSegment | undefined): Damage | undefined {
  const gap = segment?.lost[0];
  return gap && { name: segment.entries.name, kind: 'entries', ...gap };
}

/** Continues past segments without an intact copy, and returns their errors. */
async function repairEach(
  segments: readonly VersionRange[],
  progress: RepairProgress,
  repair: (segment: VersionRange) => Promise<boolean>,
): Promise<unknown[]> {
  const losses: unknown[] = [];
  for (const segment of segments) {
    try {
      count(progress, await repair(segment));
    } catch (error) {
      if (!hasCode(error, 'block-damaged')) throw error;
      losses.push(error);
    }
  }
  return losses;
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

function notLeader({ identity, engine }: ScrubberOptions): QedError {
  const leader = engine.leader();
  return new QedError(
    'no-leader',
    `the files of ${identity.nodeId} are intact now, but only the leader can repair the archive`,
    {
      hint: leader ? `Repeat the command with --mgmt-endpoint ${leader.mgmtAddr}.` : 'Run qed status.',
    },
  );
}
