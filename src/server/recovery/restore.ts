// Restores a data directory from an archive. After the state snapshot, if any, entries are read
// from verified tiles and replayed with their headers, and must reproduce the links and roots of
// the log. An interrupted restore can be resumed.
//
// An archive contains no keys, record order or idempotency keys. The restored node bootstraps a new
// cluster, which is read-only: only a recovery, under a new key, may append to the restored data.
// A restore of a backup also pauses expiry (runtime/safety/expiry-pause.ts).
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { decodeHeader } from '../../core/protocol/header.ts';
import { openCheckpoint, type Checkpoint } from '../../core/crypto/checkpoint.ts';
import { nativeVerify } from '../../core/crypto/ed25519-node.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { type EventProgress } from '../../core/base/logger.ts';
import { formatVkey, type Verifier } from '../../core/crypto/vkey.ts';
import { ifValid, QedError } from '../../core/base/errors.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';
import { checkOwner, hasWal, type StateOptions, stateOnDisk } from '../runtime/startup/data-directory.ts';
import { readState, writeState } from '../runtime/startup/directory-state.ts';
import { type StateMachine, type StateReader } from '../state/state-machine.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openLevelStore } from '../storage/level.ts';
import { makeDirectory } from '../../core/base/make-directory.ts';
import { missingFile, type Files } from '../storage/archive-files.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { type CheckHistory } from '../replay/stored-head.ts';
import { openHead } from '../../core/verify/head.ts';
import { trustKey } from '../../core/verify/trust.ts';
import { replay, payloadRows } from '../replay/replay.ts';
import { IMPORT_ENTRIES, openStateReplica } from '../replay/replica.ts';
import { tileSource } from '../replay/tile-source.ts';
import { openNewestTree } from '../archive/newest-tree.ts';
import { type PayloadCounts, emptyCounts, raiseWithheld } from '../replay/payload-rules.ts';
import { CHECKPOINT, readNote } from '../archive/signed-notes.ts';
import { parseManifest } from '../archive/manifest.ts';
import { MANIFEST } from '../archive/object-names.ts';
import { readLocation } from '../archive/publish/location-mark.ts';
import { isArchiveFiles } from '../archive/open-archive.ts';
import { NO_PAYLOADS, openPrivateReaders } from '../archive/private-reader.ts';
import { createAccounting, eventsIn, type PrivateSource } from '../archive/private-source.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';
import { restoreSnapshot } from './restore-snapshot.ts';
import { isRequired } from '../state/retention.ts';
import { aroundGaps, GapError, gapsWithin, mergeGaps, type Gaps } from '../storage/sealed/gaps.ts';

/** Verifies the newest intact state snapshot, if there is one, and replays the later entries. */
interface FromSnapshot {
  readonly kind: 'snapshot';
  /** Leaves the snapshot's segments in the archive, which the node then requires. */
  readonly leavesSegments?: boolean;
}

/** Replays the whole log, and ignores state snapshots. */
interface ByReplay {
  readonly kind: 'replay';
  /** A checkpoint to restore instead of the archive's own, which is then not trusted. */
  readonly head?: string;
  /** Restores no payloads. The node then reports all stored ones as withheld. */
  readonly skipsPayloads?: boolean;
}

type Method = FromSnapshot | ByReplay | { readonly kind: 'unverified' };
type CommonOptions = Omit<RestoreOptions, 'method'>;

export interface RestoreOptions extends StateOptions {
  readonly files: Files;
  readonly now?: (() => number) | undefined;
  /** The data directory: empty, or left by an earlier restore. */
  readonly path: string;
  readonly log: Verifier;
  /** The successors of `log`, one of which has signed the manifest if a recovery has closed it. */
  readonly laterKeys?: readonly Verifier[] | undefined;
  readonly hash: Hash;
  /** The archive's own checkpoint, if the caller has read it to select `log`. */
  readonly checkpoint?: string | undefined;
  /** How to rebuild the state. Default: from a state snapshot, with all segments. */
  readonly method?: FromSnapshot | ByReplay;
  /** Rejects the history, by throwing, before anything is written. */
  readonly checkHistory?: CheckHistory | undefined;
  readonly onProgress?: ((progress: EventProgress) => void) | undefined;
  readonly onDamage?: ((error: QedError) => void) | undefined;
}

export interface Restored {
  readonly size: number;
  /** The checkpoint that the data was verified against. */
  readonly note: string;
  /** Events already imported by an interrupted restore, or from a state snapshot. */
  readonly before: number;
  /** Why state snapshots could not be used. */
  readonly skipped: readonly string[];
  /** The lost versions. The state snapshot is unverified there, and `payloads` omits them. */
  readonly lost: Gaps;
  /** The payloads of this run, and those that an earlier run could not obtain, by outcome. */
  readonly payloads: PayloadCounts;
}

/** An open log whose state may be forged. It suits only readers that verify every response. */
export interface UnverifiedCopy extends Pick<Restored, 'size' | 'note' | 'lost'> {
  readonly state: StateReader & Pick<StateMachine, 'columns' | 'close'>;
}

/** Builds a verified data directory, on which a read-only node or a recovery can start. */
export async function restore(options: RestoreOptions): Promise<Restored> {
  const { state, ...restored } = await importArchive(options, options.method ?? { kind: 'snapshot' });
  await markComplete(options).finally(state.close);
  return restored;
}

/** Leaves the directory marked incomplete, so that no node starts on it during the recovery. */
export async function restoreForRecovery(options: RestoreOptions): Promise<Restored> {
  const { state, ...restored } = await importArchive(options, options.method ?? { kind: 'snapshot' });
  await state.close();
  return restored;
}

/**
 * Opens an archive quickly, in a temporary directory: it neither verifies the state snapshot nor
 * downloads its segments. The directory is never marked complete, so no node starts on it.
 */
export function openUnverifiedCopy(options: CommonOptions): Promise<UnverifiedCopy> {
  return importArchive(options, { kind: 'unverified' });
}

async function importArchive(
  given: CommonOptions,
  method: Method,
): Promise<Restored & { readonly state: StateMachine }> {
  const { files, path, log, hash } = given;
  const byReplay = method.kind === 'replay' ? method : undefined;
  checkOwner(path);
  const target = await readTarget(given, byReplay?.head);
  const tree = await openTree({ files, hash, checkpoint: target });
  await given.checkHistory?.({ target: openHead(trustKey(log), target.note, 'live', nativeVerify), tree });
  const source = {
    // One bad block must not prevent a recovery. Its payloads count as withheld.
    ...(isArchiveFiles(files)
      ? files.readers((error) => given.onDamage?.(error))
      : openPrivateReaders(files)),
    ...(byReplay?.skipsPayloads && { payloads: NO_PAYLOADS }),
    hash,
    tree,
    newestTree: (version?: number) => openNewestTree({ files, log, hash }, tree, version),
  };
  const options = { ...given, source, counts: emptyCounts(), now: given.now ?? Date.now };
  const pausesExpiry = method.kind !== 'unverified' && (await mayLackHolds(files));
  const archive = !byReplay && isArchiveFiles(files) ? files.store : undefined;
  const wasComplete = await begin(path, formatVkey(log), archive !== undefined);
  const { state, isInstalled, skipped, lost: signed } = await openState(archive, method, options);
  let mismatch: string | undefined;
  try {
    const before = state.balloon.size;
    mismatch = await findMismatch(state, tree);
    if (mismatch !== undefined)
      throw new QedError('node-mismatch', `${path} ${mismatch}`, {
        hint: 'Pass an empty directory as --path.',
      });
    if (isInstalled) options.counts.present += sealedPayloads(state);
    const evicted = { first: 0, end: state.sealed.evictedEnd };
    const lost = mergeGaps([...gapsWithin(signed, evicted), ...state.sealed.lost()]);
    await importTree(target.note, state, options).catch((error: unknown) => {
      throw error instanceof GapError ? replayStopped(error) : error;
    });
    for (const range of isInstalled ? aroundGaps(lost, { first: 0, end: before }) : [])
      options.counts.erased += (await state.sealed.absences(range)).erased.size;
    await importWithheld(before, state, options);
    if (pausesExpiry) state.importExpiryPause(true);
    await state.finishImport(state.balloon.appliedIndex, []);
    await recountRequired(options.counts, state, options.now());
    await state.maintenance.removeErased();
    return { state, size: target.size, note: target.note, before, skipped, lost, payloads: options.counts };
  } catch (error) {
    await state.close();
    // Nothing was imported, so the earlier restore is still complete.
    if (wasComplete && mismatch !== undefined) await markComplete(given);
    throw error;
  }
}

/**
 * False only for a log's own archive, which is at most seconds behind, and only if its manifest
 * shows no earlier pause of expiry. A URL may serve a backup, and does not tell.
 */
async function mayLackHolds(files: Files): Promise<boolean> {
  // The mark comes first: a recovery that takes over a backup removes it after its manifest.
  if (!isArchiveFiles(files) || (await readLocation(files.store)).use.kind !== 'open') return true;
  const stored = await files.store.get(MANIFEST);
  const manifest = stored && ifValid(() => parseManifest(stored.bytes));
  return !manifest || manifest.isExpiryPaused === true;
}

/** From now on a node may start on the directory. */
function markComplete({ path, log }: CommonOptions): Promise<void> {
  return writeState(path, { ...readState(path), state: 'read-only', vkey: formatVkey(log) });
}

/** Installs a state snapshot of `archive` first. */
async function openState(archive: ObjectStore | undefined, method: Method, options: RestoreContext) {
  const { path, log, laterKeys } = options;
  const { size } = options.source.tree;
  const store = await openLevelStore(join(path, 'db'));
  const target = stateOnDisk(store, options, archive);
  try {
    const snapshot =
      archive &&
      (await restoreSnapshot(target, {
        archive,
        log,
        laterKeys,
        size,
        leavesSegments: method.kind === 'snapshot' ? method.leavesSegments : true,
        skipsVerification: method.kind === 'unverified',
        record: (isFromSnapshot) => writeState(path, { ...readState(path)!, isFromSnapshot }),
        onProgress: (progress) => options.onProgress?.({ ...progress, of: size }),
      }));
    const state = await openStateMachine({ ...target, files: target.openFiles() });
    return { state, isInstalled: false, skipped: [], lost: [], ...snapshot };
  } catch (error) {
    await store.close();
    throw error;
  }
}

function replayStopped({ code, message }: GapError): QedError {
  return new QedError(code, `cannot replay the log: ${message}`, {
    hint: 'Only a later state snapshot gets past the lost events. Restore from the archive or a current copy into an empty directory, without --replay, --head or --no-payloads.',
  });
}

function sealedPayloads({ sealed }: StateReader): number {
  const files = sealed.all().flatMap(({ payloads }) => payloads);
  return files.reduce((sum, { descriptor }) => sum + descriptor.count, 0);
}

/** Describes why the local events cannot be extended to `tree`. */
async function findMismatch({ balloon }: StateReader, tree: Tree): Promise<string | undefined> {
  const { size, root } = balloon.view.history;
  if (size > tree.size) return `holds more events than ${CHECKPOINT}: ${size}`;
  if (size === 0 || equalBytes(await tree.rootAt(size), root)) return undefined;
  return `holds ${size} events that are not a prefix of the archived log`;
}

interface RestoreContext extends CommonOptions {
  readonly source: PrivateSource;
  readonly counts: PayloadCounts;
}

export async function readCheckpoint(files: Files): Promise<string> {
  const note = await readNote(files);
  if (note === undefined) throw missingFile(files, CHECKPOINT);
  return note;
}

async function readTarget(
  options: CommonOptions,
  head?: string,
): Promise<Checkpoint & { readonly note: string }> {
  const { files, log } = options;
  const note = head ?? options.checkpoint ?? (await readCheckpoint(files));
  const checkpoint = openCheckpoint(note, log, nativeVerify);
  if (checkpoint.size === 0)
    throw new QedError('log-empty', `${files.name} holds no event yet`, {
      hint: 'Make sure that this is the current location of the archive. If the log has never had an event, there is nothing to restore: start its node, which says how to continue.',
    });
  return { ...checkpoint, note };
}

/** Imports all missing batches. */
async function importTree(note: string, state: StateMachine, options: RestoreContext): Promise<void> {
  const { counts, now } = options;
  const { tree, headers, payloads, newestTree } = options.source;
  const source = tileSource(tree, note, { headers, payloads, newestTree });
  const replica = await openStateReplica(state);
  const settings = { counts, now, segmentEntries: IMPORT_ENTRIES };
  for await (const event of replay(source, replica, settings)) {
    if (event.kind === 'progress')
      options.onProgress?.({ step: 'verified', events: event.size, of: tree.size });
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
    const versions = (await state.payloads.missing(from, TILE_WIDTH)).filter((version) => version < to);
    const run = versions.filter((version, i) => version === versions[0]! + i);
    if (run.length === 0) return;
    from = run.at(-1)! + 1;
    await account(await eventsIn(source, run[0]!, from), state.view.tenantSecret, (events, items) => {
      state.maintenance.add(payloadRows(events, items));
      return state.flush();
    });
  }
}

/** Counts as withheld the missing payloads that are neither erased nor free to expire. */
async function recountRequired(counts: PayloadCounts, state: StateReader, time: number): Promise<void> {
  let required = 0;
  let unexpired = 0;
  for (let from = 0; ;) {
    const versions = await state.payloads.missing(from, IMPORT_ENTRIES);
    if (versions.length === 0) break;
    for (const version of versions) {
      if (!isRequired(state, version, time)) continue;
      const { expiresAt } = decodeHeader(state.entries.header(version))!;
      required += 1;
      if (expiresAt === 0 || expiresAt > time) unexpired += 1;
    }
    from = versions.at(-1)! + 1;
  }
  // Some payloads were counted as erased, but their erasure follows the restored checkpoint.
  const unerased = Math.min(counts.erased, Math.max(0, unexpired - counts.withheld));
  counts.erased -= unerased;
  counts.withheld += unerased;
  raiseWithheld(counts, required);
}

/**
 * Requires an empty directory, or a restore of the same log that no node has started on. A complete
 * restore is accepted too: it may have been killed before reporting success. Returns true for that.
 */
async function begin(path: string, vkey: string, allowsSnapshot: boolean): Promise<boolean> {
  const known = readState(path);
  const isRestore = known?.state === 'restoring' || known?.state === 'read-only';
  const hint = 'Pass an empty directory as --path. Nothing was modified.';
  if (isRestore && known.vkey !== vkey)
    throw new QedError('node-mismatch', `${path} contains a restore of a different log`, { hint });
  if (known?.isFromSnapshot && !allowsSnapshot)
    throw new QedError('node-mismatch', `cannot replay into ${path}: it contains a state snapshot`, { hint });
  const foreign = isRestore ? ['node.json'] : ['db', 'node.json'];
  if (foreign.some((name) => existsSync(join(path, name))) || (await hasWal(join(path, 'raft'))))
    throw new QedError('node-mismatch', `${path} already contains node data`, { hint });
  await makeDirectory(path);
  await writeState(path, { state: 'restoring', vkey, isFromSnapshot: known?.isFromSnapshot });
  return known?.state === 'read-only';
}
