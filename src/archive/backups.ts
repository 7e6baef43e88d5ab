// A backup is a named checkpoint in an archive. All backups share the archive's files.
import { encodeUtf8, concatAll } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { decodeEntry } from '../trees/history/entry.ts';
import { edgeTile, TILE_WIDTH } from '../trees/history/position.ts';
import { parseTilePath } from '../trees/history/tlog-tiles.ts';
import { type Archiver } from './archiver.ts';
import { openArchivedCheckpoint } from './retired-key.ts';
import { verifyTiles } from '../replay/verify-tiles.ts';
import { missingFile, type Files, type WritableFiles } from '../storage/archive-files.ts';
import { openTree, widthAt } from '../replay/tile-reader.ts';
import { checkEnd, excessOf, verifyClosure } from './successor-file.ts';
import { createRotationCheck, resolveCurrentKey, readRotations } from './rotations.ts';
import { openNewestTree } from './newest-tree.ts';
import { checkPendingEntries } from './pending-checkpoint.ts';
import {
  checkRecords,
  largestIn,
  readAllRecords,
  readPending,
  waitForArchiver,
} from './largest-checkpoint.ts';
import { recountHeld, withPolicy } from './holds.ts';
import { checkErasure, checkExpiry } from './retention-check.ts';
import { EMPTY_VIEW } from '../protocol/system-events/index.ts';
import { type PayloadCounts, emptyCounts } from '../replay/payload-rules.ts';
import { BACKUP_NAME, backupPaths, BACKUPS, CHECKPOINT, readNote } from './signed-notes.ts';
import { checkArchiveFormat } from './format-file.ts';
import { openPrivateReaders } from './private-reader.ts';
import {
  checkErased,
  createAccounting,
  eventsAfter,
  tenantSecretIn,
  type CopyScope,
} from './private-source.ts';
import { readEvents, type ReplayedEvent } from '../replay/events.ts';
import { KIND } from '../protocol/entry-kinds.ts';

export interface Backup {
  readonly name: string;
  readonly size: number;
  /** Time of the last event, in Unix milliseconds. */
  readonly time: number | undefined;
  readonly note: string;
}

export function backupPath(name: string): string {
  if (BACKUP_NAME.test(name)) return BACKUPS + name;
  throw new QedError('option-malformed', `invalid backup name ${JSON.stringify(name.slice(0, 80))}`, {
    hint: 'Use up to 64 letters, digits, dots, dashes and underscores, and begin with a letter or digit.',
  });
}

/** The default backup name: a timestamp. */
export function defaultBackupName(now: number): string {
  return new Date(now).toISOString().slice(0, 19).replaceAll(':', '-');
}

export interface BackupsOptions {
  readonly files: WritableFiles;
  readonly log: Verifier;
  readonly hash: Hash;
  /** Default: `payloads`. */
  readonly scope?: CopyScope | undefined;
  readonly now?: (() => number) | undefined;
  /** If given, a verification waits for a running archiver to finish its step. */
  readonly sleep?: ((ms: number) => Promise<void>) | undefined;
}

export interface VerifiedBackup {
  readonly size: number;
  readonly payloads: PayloadCounts;
}

type VerifyOptions = Omit<BackupsOptions, 'files'> & { readonly files: Files };

/** Archives what the log has published, verifies the whole copy, and then names it. */
export async function createBackup(
  options: BackupsOptions,
  archiver: Archiver,
  name: string,
): Promise<Backup & VerifiedBackup> {
  const { files, hash } = options;
  const path = backupPath(name);
  if (await files.get(path)) throw taken(files, name);
  const archived = await archiver.advance();
  if (!archived) throw new QedError('log-empty', 'cannot create a backup: the log is empty');
  if (archived.shortfall !== undefined)
    throw new QedError('busy', `cannot create a backup: ${archived.shortfall}`, {
      hint: 'Retry, or use a source that has the whole log.',
    });
  // The archiver may have copied a key rotation.
  const log = await resolveCurrentKey(files, options.log);
  // The backup shares files with earlier runs, and those may have been corrupted since.
  const { payloads } = await verifyCopy({ ...options, log }, archived.note);
  if (!(await files.put(path, encodeUtf8(archived.note), 'new'))) throw taken(files, name);
  return { ...(await describe({ files, log, hash }, name, archived.note)), payloads };
}

/** Lists backups, oldest first. */
export async function listBackups(options: BackupsOptions): Promise<readonly Backup[]> {
  const backups: Backup[] = [];
  for (const path of await backupPaths(options.files)) {
    const note = await readNote(options.files, path);
    if (note !== undefined) backups.push(await describe(options, path.slice(BACKUPS.length), note));
  }
  return backups.sort((a, b) => a.size - b.size || (a.name < b.name ? -1 : 1));
}

async function describe({ files, log, hash }: BackupsOptions, name: string, note: string): Promise<Backup> {
  const checkpoint = await openArchivedCheckpoint(files, note, log);
  const { size } = checkpoint;
  const tree = await openTree({ files, hash, checkpoint, laterSize: await currentSize(files, log) });
  const { entries } = await tree.bundle(edgeTile(size - 1, 0));
  return { name, size, time: decodeEntry(entries.at(-1)!)?.time, note };
}

/** Deletes only the named checkpoint, because tiles are shared. Keeps evidence of tampering. */
export async function deleteBackup({ files, log: known, hash }: BackupsOptions, name: string): Promise<void> {
  const path = backupPath(name);
  await checkArchiveFormat(files);
  const file = await files.get(path);
  if (!file) throw missingFile(files, path);
  const log = await resolveCurrentKey(files, known);
  const records = new Map([[path, file]]);
  const { size } = largestIn(records, log);
  if (size > 0) {
    const note = await readNote(files, CHECKPOINT);
    const checkpoint = note === undefined ? undefined : await openArchivedCheckpoint(files, note, log);
    if (!checkpoint || checkpoint.size < size)
      throw new QedError(
        'head-rollback',
        `cannot delete backup ${name}: it has ${size} entries, but ${files.name} has only ${checkpoint?.size ?? 0}`,
        {
          hint: 'The backup is evidence of a rollback. Run qed archive sync from a source that has the whole log.',
        },
      );
    await checkRecords(files, records, log, await openTree({ files, hash, checkpoint }));
  }
  await files.remove(path);
}

/** Verifies all files of a backup, or of the latest checkpoint if no name is given. */
export async function verifyBackup(
  options: VerifyOptions,
  name: string | undefined,
  onProgress: (events: number, of: number) => void,
): Promise<VerifiedBackup> {
  const { files } = options;
  await checkArchiveFormat(files);
  const path = name === undefined ? CHECKPOINT : backupPath(name);
  const note = await readNote(files, path);
  if (note === undefined) throw missingFile(files, path);
  return verifyCopy(options, note, onProgress);
}

async function verifyCopy(
  { files, log, hash, scope = 'payloads', now = Date.now, sleep }: VerifyOptions,
  note: string,
  onProgress?: (events: number, of: number) => void,
): Promise<VerifiedBackup> {
  const checkpoint = await openArchivedCheckpoint(files, note, log);
  // Read first, so that the later steps of a running archiver are not required.
  const pending = await readPending(files, log, checkpoint.size);
  if (sleep) await waitForArchiver(files, log, pending.size, sleep);
  const laterSize = await currentSize(files, log);
  const tree = await openTree({ files, hash, checkpoint, laterSize });
  let view = EMPTY_VIEW;
  let tenantSecret: Uint8Array | undefined;
  const onEvent = (event: ReplayedEvent): void => void (view = withPolicy(view, event));
  const counts = emptyCounts();
  const newestTree = (version?: number) => openNewestTree({ files, log, hash }, tree, version);
  const source = { ...openPrivateReaders(files), hash, tree, newestTree };
  const account = createAccounting(source, { counts, now, rejectsExtraItems: true });
  const checkRotations = createRotationCheck(files, await readRotations(files), hash);
  for await (const bundle of verifyTiles(tree)) {
    checkRotations(bundle);
    const from = bundle.name.index * TILE_WIDTH;
    const events =
      scope === 'public' ? [] : await readEvents(source.headers, hash, from, concatAll(bundle.entries));
    if (scope === 'payloads') {
      tenantSecret ??= tenantSecretIn(events);
      await account(events, tenantSecret);
    }
    for (const event of events) {
      checkExpiry(event, view);
      onEvent(event);
      if (event.kind !== KIND.erasure) continue;
      await checkErasure(source, event, view, now());
      if (scope === 'payloads') await checkErased(source, event, counts.withheld);
    }
    onProgress?.(from + bundle.entries.length, tree.size);
  }
  const end = await verifyClosure(files, log, tree);
  await checkRecords(files, await readAllRecords(files), log, tree);
  const excess = excessOf(files, end, Math.max(tree.size, laterSize));
  if (excess !== undefined)
    throw new QedError('busy', `cannot confirm the end of the log: ${excess}`, {
      hint: 'Keep this archive: it has events that readers of the successor never see.',
    });
  // Erasures and holds also apply to the backups before them.
  if (laterSize < tree.size)
    throw new QedError(
      'busy',
      `cannot confirm the later entries: ${CHECKPOINT} of ${files.name} is missing or older than the backup`,
      { hint: 'Run qed archive sync, then retry.' },
    );
  const kinds = scope === 'payloads' ? [KIND.erasure, KIND.retention] : [];
  for await (const [newest, event] of eventsAfter(source, laterSize, kinds, tree.size, checkRotations)) {
    onEvent(event);
    if (event.kind === KIND.erasure) await checkErasure(newest, event, view, now());
    await checkErased(newest, event, counts.withheld);
  }
  if (end?.size === laterSize && laterSize > tree.size) await checkEnd(files, end, await newestTree());
  // Nothing can follow a closing entry, so a corrupt `next` then hides nothing.
  if (!end || end.closedAt === null || pending.size > laterSize)
    await checkPendingEntries(pending, { files, log, source, from: laterSize, kinds, onEvent });
  await recountHeld(source, { view: { ...view, tenantSecret }, counts, from: 0, time: now() });
  return { size: tree.size, payloads: counts };
}

/**
 * Removes partial tiles superseded by wider or full ones. Safe during archiving, because archivers
 * only write wider tiles. The wider tile is verified first: a partial one may be the last copy.
 */
export async function cleanUp({ files, log, hash }: BackupsOptions, now: number): Promise<number> {
  const note = await readNote(files, CHECKPOINT);
  let removed = await files.removeTemporary(now);
  if (note === undefined) return removed;
  const tree = await openTree({ files, hash, checkpoint: await openArchivedCheckpoint(files, note, log) });
  let verified = '';
  for await (const path of files.list('tile/')) {
    const tile = parseTilePath(path);
    if (!tile || tile.width === TILE_WIDTH) continue;
    const { level, index, width } = tile;
    if (width >= widthAt(tree.size, level === 'entries' ? 0 : level, index)) continue;
    if (verified !== `${level}/${index}`)
      await (level === 'entries' ? tree.bundle(index) : tree.hashes(level, index));
    verified = `${level}/${index}`;
    await files.remove(path);
    removed += 1;
  }
  return removed;
}

async function currentSize(files: Files, log: Verifier): Promise<number> {
  const note = await readNote(files, CHECKPOINT);
  return note === undefined ? 0 : (await openArchivedCheckpoint(files, note, log)).size;
}

function taken({ name: archive }: Files, name: string): QedError {
  return new QedError('backup-exists', `backup ${name} already exists in ${archive}`, {
    hint: 'Choose another name.',
  });
}
