// Restores a data directory from an archive. Entries are read from verified tiles and replayed
// with their headers, and must reproduce the links and roots of the log. An interrupted
// restore can be resumed.
//
// An archive contains no keys, record order or idempotency keys. The restored node bootstraps a new
// cluster, whose replicated log starts after the restored data.
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { renameDurably, writeFileAtomic } from '../../base/atomic-file.ts';
import { isClosed } from '../../protocol/system-events/closing.ts';
import { type LogEnd } from '../../protocol/proofs/succession.ts';
import { hyperOnDisk, type BalloonEvent } from '../../state/hyper-disk/open-hyper.ts';
import { decodeHeader } from '../../protocol/header.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { openCheckpoint, type Checkpoint } from '../../crypto/checkpoint.ts';
import { nativeVerify } from '../../crypto/ed25519-node.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { keyAfter, vkeysOf, type LoggedRotation } from '../../crypto/log-key.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { includingRetired } from '../../crypto/retired-key.ts';
import { QedError } from '../../base/errors.ts';
import { TILE_WIDTH } from '../../trees/history/position.ts';
import { readRestored, RESTORED_FILE, RESTORING_FILE } from '../startup/engine-migration.ts';
import { saveKnownEnd } from './known-end.ts';
import { clearMarkers, setMarker } from '../safety/marker-files.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { openLevelStore } from '../../storage/level.ts';
import { makeDirectory } from '../../base/make-directory.ts';
import { type Progress } from '../../archive/archiver.ts';
import { checkEnd, excessOf, readEndFile } from '../../archive/successor-file.ts';
import { missingFile, type Files } from '../../storage/archive-files.ts';
import { openArchivedCheckpoint } from '../../archive/retired-key.ts';
import { readRotations } from '../../archive/rotations.ts';
import { openTree, type Tree } from '../../replay/tile-reader.ts';
import { type TableType } from '../../state/table.ts';
import { payloadsByVersion } from '../../replay/log-source.ts';
import { replay, payloadRows } from '../../replay/replay.ts';
import { IMPORT_ENTRIES, stateReplica } from '../../replay/replica.ts';
import { tileSource } from '../../replay/tile-source.ts';
import { openNewestTree } from '../../archive/newest-tree.ts';
import { type PayloadCounts, emptyCounts, raiseWithheld } from '../../replay/payload-rules.ts';
import { CHECKPOINT, readNote } from '../../archive/signed-notes.ts';
import { checkRecords, readAllRecords, readPending, type Largest } from '../../archive/largest-checkpoint.ts';
import { openPendingTree } from '../../archive/pending-checkpoint.ts';
import { withPolicy } from '../../archive/holds.ts';
import { checkArchiveFormat } from '../../archive/format-file.ts';
import { NO_PAYLOADS, openPrivateReaders } from '../../archive/private-reader.ts';
import { createAccounting, eventsIn, type PrivateSource } from '../../archive/private-source.ts';
import { logAgain, readLaterEvents, withoutErased, type LaterEvents } from './post-backup-events.ts';
import { diskFiles } from '../../storage/segments/disk-files.ts';
import { nodeDisk } from '../../storage/disk.ts';
import { isOwed } from '../read/withheld-payloads.ts';

export interface RestoreOptions {
  readonly tables: readonly TableType[];
  readonly files: Files;
  /** The restored node then reports all stored payloads as withheld. */
  readonly skipsPayloads?: boolean | undefined;
  readonly now?: (() => number) | undefined;
  /** `backups/NAME` to restore a backup instead of the latest state. */
  readonly checkpointPath?: string | undefined;
  /** The data directory: empty, or left by an earlier restore. */
  readonly path: string;
  readonly log: Verifier;
  readonly hash: Hash;
  /** Allows appends although the archive may lack acknowledged events. */
  readonly acceptsDataLoss?: boolean | undefined;
  /** Allows appends to a backup although the archive has later events. */
  readonly acceptsFork?: boolean | undefined;
  readonly onProgress?: ((progress: Progress) => void) | undefined;
  readonly onEvent?: ((event: BalloonEvent) => void) | undefined;
}

/**
 * `closed`: the archive is final. `superseded`: the log is known to have continued, so the
 * directory is read-only even if data loss was accepted.
 */
export type RestoredMode = 'closed' | 'writable' | 'read-only' | 'superseded';

export interface Restored {
  readonly size: number;
  /** The checkpoint that the data was verified against. */
  readonly note: string;
  /** Events already imported by an interrupted restore. */
  readonly before: number;
  /** The largest size of a checkpoint. Exceeds `size` if the archive is incomplete. */
  readonly signed: number;
  /** The pending checkpoint or a backup is corrupt, so `signed` may be too low. */
  readonly hasCorruptCheckpoint: boolean;
  readonly mode: RestoredMode;
  /** Set if the log ended at the restored size. */
  readonly end: LogEnd | undefined;
  /** Set if the archive has entries beyond the end of the log. */
  readonly excess: string | undefined;
  /** System events that the restore appended after `size`. */
  readonly appended: number;
  /** Describes later system events that the restored log lacks. */
  readonly unapplied: readonly string[];
  /** Covers this run, and the payloads that an earlier run could not obtain. */
  readonly payloads: PayloadCounts;
}

const restoringFile = z.strictObject({ format: z.literal('qed restoring v1'), vkey: z.string() });

export async function restore(given: RestoreOptions): Promise<Restored> {
  const { files, path, hash } = given;
  await checkArchiveFormat(files);
  const rotations = await readRotations(files);
  const log = keyAfter(given.log, rotations);
  const target = await readTarget({ ...given, log });
  const tree = await openTree({ files, hash, checkpoint: target, laterSize: target.laterSize });
  const newestTree = (version?: number) => openNewestTree({ files, log, hash }, tree, version);
  const archived = { ...openPrivateReaders(files), hash, tree, newestTree };
  const isBackup = given.checkpointPath !== undefined;
  const pending = await readPending(files, log, Math.max(target.size, target.laterSize));
  const records = await readAllRecords(files);
  await checkRecords(files, records, log, tree);
  const endFile = await readEndFile(files, log);
  // A successor continues after `checkpoint`, and queries of the series need exactly that state.
  const omitsPending = isBackup || endFile?.end.size === target.size;
  const later = await readLaterEvents(archived, {
    laterSize: target.laterSize,
    pendingSize: omitsPending ? pending.size : 0,
    openNewer: (older) => openNewestTree({ files, log, hash }, older),
  });
  // The node of a restored backup serves the end too.
  if (endFile?.end.size === target.laterSize && target.laterSize > target.size && later.problems.length === 0)
    await checkEnd(files, endFile.end, await newestTree());
  const source = {
    ...archived,
    payloads: given.skipsPayloads ? NO_PAYLOADS : withoutErased(archived.payloads, later, tree.size),
  };
  const options = { ...given, log, rotations, source, counts: emptyCounts(), now: given.now ?? Date.now };
  const wasComplete = await begin(path, options.log);
  const store = await openLevelStore(join(path, 'db'));
  const state = await openStateMachine({
    tables: options.tables,
    store,
    files: diskFiles(nodeDisk, join(path, 'segments')),
    tenantAliases: later.tenantAliases,
    hash,
    openHyper: hyperOnDisk(join(path, 'hyper')),
    durable: false,
    ...(options.onEvent ? { onEvent: options.onEvent } : {}),
  }).catch(async (error: unknown) => {
    await store.close();
    throw error;
  });
  let mismatch: string | undefined;
  try {
    const before = state.balloon.size;
    // An earlier run may have continued beyond `checkpoint`, into `next`.
    const resumed =
      !omitsPending && before > target.size ? await pendingTree(pending, state, options) : undefined;
    mismatch = await findMismatch(state, resumed ?? tree, target.path);
    if (mismatch !== undefined)
      throw new QedError('node-mismatch', `${path} ${mismatch}`, {
        hint: 'Pass an empty directory as --path.',
      });
    if ([...later.erased.keys()].some(state.payloads.has))
      throw new QedError('node-mismatch', `${path} holds payloads that have since been erased`, {
        hint: 'Delete it, and restore again.',
      });
    if (!resumed) await importTree(tree, target.note, state, options);
    await importWithheld(before, state, { ...options, source: { ...source, tree: resumed ?? tree } });
    const newer = omitsPending ? undefined : (resumed ?? (await pendingTree(pending, state, options)));
    if (newer) await checkRecords(files, records, log, newer);
    if (newer) await importTree(newer, pending.note, state, options);
    const { size, note } = newer ? pending : target;
    const last = endFile?.end;
    if (last) await checkEnd(files, last, newer ?? tree);
    const end = last?.size === state.balloon.size ? last : undefined;
    await state.finishImport(state.balloon.appliedIndex, []);
    await recountOwed(options.counts, state, later, options.now());
    const signed = Math.max(size, target.laterSize, pending.size, last?.size ?? 0);
    const hasEnded = last !== undefined || later.events.some(({ kind }) => kind === KIND.closing);
    const mode = modeOf(state, hasEnded || (signed > size && !(isBackup && options.acceptsFork)), options);
    const unapplied = await logAgain(state, later, mode === 'writable', options.now());
    await state.payloads.removeErased();
    // The clients of a node that lacks a rotation could not verify the file.
    const lacksRotation = rotations.some(({ version }) => version >= size);
    await saveKnownEnd(path, mode === 'superseded' && !lacksRotation ? endFile?.bytes : undefined);
    await clearMarkers(path);
    if (mode === 'read-only' || mode === 'superseded') await setMarker(path, 'read-only');
    // `qed recover` would not log the later events again. It may only waive the lost ones.
    if (mode === 'superseded' && (hasEnded || isBackup)) await setMarker(path, 'superseded');
    await finish(path, { size, note });
    return {
      size,
      note,
      before,
      signed: isBackup ? size : signed,
      hasCorruptCheckpoint: pending.isCorrupt === true && mode !== 'closed',
      end,
      excess: excessOf(files, last, Math.max(size, target.laterSize)),
      mode,
      appended: state.balloon.size - size,
      unapplied,
      payloads: options.counts,
    };
  } finally {
    await state.close();
    // Nothing was imported, so the earlier restore is still complete.
    if (wasComplete && mismatch !== undefined) await rm(join(path, RESTORING_FILE));
  }
}

/** Describes why the local events cannot be extended to `tree`. */
async function findMismatch(
  { balloon }: StateMachine,
  tree: Tree,
  name: string,
): Promise<string | undefined> {
  const { size, root } = balloon.view.history;
  if (size > tree.size) return `holds more events than ${name}: ${size}`;
  if (size === 0 || equalBytes(await tree.rootAt(size), root)) return undefined;
  return `holds ${size} events that are not a prefix of the archived log`;
}

function modeOf({ balloon }: StateMachine, isSuperseded: boolean, options: RestoreOptions): RestoredMode {
  if (isClosed(balloon.snapshot)) return 'closed';
  if (isSuperseded) return 'superseded';
  return options.acceptsDataLoss === true || options.acceptsFork ? 'writable' : 'read-only';
}

interface RestoreContext extends RestoreOptions {
  readonly rotations: readonly LoggedRotation[];
  readonly source: PrivateSource;
  readonly counts: PayloadCounts;
}

interface Target extends Checkpoint {
  readonly path: string;
  readonly note: string;
  readonly laterSize: number;
}

async function readTarget({ files, log, checkpointPath = CHECKPOINT }: RestoreOptions): Promise<Target> {
  const note = await readNote(files, checkpointPath);
  if (note === undefined) throw missingFile(files, checkpointPath);
  const newest = checkpointPath === CHECKPOINT ? note : await readNote(files, CHECKPOINT);
  const checkpoint = await openArchivedCheckpoint(files, note, log);
  const laterSize = newest === undefined ? 0 : (await openArchivedCheckpoint(files, newest, log)).size;
  if (checkpoint.size === 0) throw new QedError('log-empty', `${files.name} holds no event yet`);
  return { ...checkpoint, path: checkpointPath, note, laterSize };
}

/**
 * The tree of an archiver that crashed after writing its files. Undefined if they are incomplete:
 * signed entries were then lost, which must be reported to the operator.
 */
function pendingTree(
  pending: Largest,
  state: StateMachine,
  options: RestoreContext,
): Promise<Tree | undefined> {
  const { files, source, rotations, now } = options;
  const { tenantSecret } = state.view;
  return openPendingTree(pending, { files, source, rotations, now, tenantSecret });
}

/** Imports all missing batches. */
async function importTree(
  tree: Tree,
  note: string,
  state: StateMachine,
  options: RestoreContext,
): Promise<void> {
  const { rotations, counts, now } = options;
  const { headers, payloads, newestTree } = options.source;
  const listed = payloadsByVersion(rotations);
  const source = tileSource(tree, note, {
    headers,
    payloads,
    newestTree,
    rotations: () => Promise.resolve(listed),
  });
  const settings = { counts, now, segmentEntries: IMPORT_ENTRIES };
  for await (const event of replay(source, stateReplica(state), settings)) {
    if (event.kind === 'progress') options.onProgress?.({ events: event.size, of: tree.size });
    else throw event.error;
  }
}

/** Retries the payloads before version `to` that an earlier run could not obtain. */
async function importWithheld(
  to: number,
  state: StateMachine,
  { source, counts, now }: RestoreContext,
): Promise<void> {
  const account = createAccounting(source, { counts, now });
  for (let from = 0; ;) {
    const versions = (await state.payloads.withheld(from, TILE_WIDTH)).filter((version) => version < to);
    const run = versions.filter((version, i) => version === versions[0]! + i);
    if (run.length === 0) return;
    from = run.at(-1)! + 1;
    await account(await eventsIn(source, run[0]!, from), state.view.tenantSecret, (events, items) => {
      state.payloads.add(payloadRows(events, items));
      return state.flush();
    });
  }
}

/** Counts as withheld the missing payloads that are neither erased nor free to expire. */
async function recountOwed(
  counts: PayloadCounts,
  state: StateMachine,
  { erased, events }: LaterEvents,
  time: number,
): Promise<void> {
  // Later holds apply to the payloads of a backup too.
  const latest = { entries: state.entries, view: events.reduce(withPolicy, state.view) };
  let [owed, unexpired] = [0, 0];
  for (let from = 0; ;) {
    const versions = await state.payloads.withheld(from, IMPORT_ENTRIES);
    if (versions.length === 0) break;
    for (const version of versions) {
      if (erased.has(version) || !isOwed(latest, version, time)) continue;
      const { expiresAt } = decodeHeader(state.entries.header(version))!;
      owed += 1;
      if (expiresAt === 0 || expiresAt > time) unexpired += 1;
    }
    from = versions.at(-1)! + 1;
  }
  // These were counted as erased, but their erasure is under a `next` that was not restored.
  const unerased = Math.min(counts.erased, Math.max(0, unexpired - counts.withheld));
  counts.erased -= unerased;
  counts.withheld += unerased;
  raiseWithheld(counts, owed);
}

/**
 * Requires an empty directory, or a restore of the same log that no node has started on. A complete
 * restore is accepted too: it may have been killed before reporting success. Returns true for that.
 */
async function begin(path: string, log: Verifier): Promise<boolean> {
  const marker = join(path, RESTORING_FILE);
  const vkey = formatVkey(log);
  if (existsSync(marker)) {
    const known = restoringFile.safeParse(JSON.parse(await readFile(marker, 'utf8')));
    if (vkeysOf(log).includes(known.data?.vkey ?? '')) return false;
    throw new QedError('node-mismatch', `${path} contains a partial restore of a different log`, {
      hint: 'Pass an empty directory as --path.',
    });
  }
  const checkpoint = await readRestored(path);
  if (checkpoint !== undefined) openCheckpoint(checkpoint, includingRetired(log), nativeVerify);
  if (
    (checkpoint !== undefined ? ['raft', 'node.json'] : ['db', 'raft', 'node.json']).some((name) =>
      existsSync(join(path, name)),
    )
  )
    throw new QedError('node-mismatch', `${path} already contains node data`, {
      hint: 'Pass an empty directory as --path. Nothing was modified.',
    });
  await makeDirectory(path);
  await writeJsonAtomic(marker, { format: 'qed restoring v1', vkey });
  return checkpoint !== undefined;
}

/** Marks the restore as complete, which allows a node to start. */
async function finish(path: string, state: { readonly size: number; readonly note: string }): Promise<void> {
  const marker = join(path, RESTORING_FILE);
  await writeJsonAtomic(marker, { format: 'qed restored v1', size: state.size, checkpoint: state.note });
  await renameDurably(marker, join(path, RESTORED_FILE));
}

async function writeJsonAtomic(path: string, content: unknown): Promise<void> {
  await writeFileAtomic(path, `${JSON.stringify(content, undefined, 2)}\n`);
}
