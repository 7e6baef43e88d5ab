// The largest size that an archive shows the log to have signed. `checkpoint` is smaller after an
// archiver has crashed, or after a rollback. Archivers record it in `next`, which only grows.
import { QedError } from '../base/errors.ts';
import { sleep } from '../base/sleep.ts';
import { openCheckpoint, parseCheckpoint, type Checkpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { decodeJson, decodeUtf8, encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { parseNote } from '../crypto/note.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { declaredEndSize } from '../protocol/proofs/succession.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { type File, type Files, type WritableFiles } from '../storage/archive-files.ts';
import { resolveCurrentKey } from './rotations.ts';
import { backupPaths, CHECKPOINT, NEXT } from './signed-notes.ts';
import { readClosure, SUCCESSOR } from './successor-file.ts';

export interface Largest {
  /** 0 if there is no checkpoint. */
  readonly size: number;
  readonly note: string;
  /** Set if the current key has signed the note. */
  readonly checkpoint?: Checkpoint;
  /** `next` or a backup is unreadable, so `size` may be too low. */
  readonly isCorrupt?: boolean;
}

const NOTHING: Largest = { size: 0, note: '' };

/** The unverified files that can show a larger size than `checkpoint`, by path. */
export type Records = ReadonlyMap<string, File | undefined>;

/** `withBackups` lists the backups, which exceed `checkpoint` only after a rollback. */
export async function readRecords(files: Files, withBackups = true): Promise<Records> {
  const records = new Map<string, File | undefined>();
  for (const path of [NEXT, ...(withBackups ? await backupPaths(files) : [])])
    records.set(path, await files.get(path));
  return records;
}

/** Includes `checkpoint`, for comparisons with a backup or the end of the log. */
export async function readAllRecords(files: Files): Promise<Records> {
  return new Map(await readRecords(files)).set(CHECKPOINT, await files.get(CHECKPOINT));
}

export function largestIn(records: Records, log: Verifier): Largest {
  const all = [...records].map(([path, file]) => openFile(file, path, log));
  return { ...largestOf(all), isCorrupt: all.some(({ isCorrupt }) => isCorrupt) };
}

/** The records that `log` has signed. */
export function verifiedIn(records: Records, log: Verifier): readonly Required<Omit<Largest, 'isCorrupt'>>[] {
  return [...records].flatMap(([path, file]) => {
    const { size, note, checkpoint } = openFile(file, path, log);
    return checkpoint ? { size, note, checkpoint } : [];
  });
}

/** Throws if a record that is no larger than `tree` is from another history. */
export async function checkRecords(files: Files, records: Records, log: Verifier, tree: Tree): Promise<void> {
  for (const [path, file] of records) {
    const { checkpoint } = openFile(file, path, log);
    if (!checkpoint || checkpoint.size === 0 || checkpoint.size > tree.size) continue;
    if (equalBytes(await tree.rootAt(checkpoint.size), checkpoint.root)) continue;
    throw new QedError(
      'consistency-mismatch',
      `${path} of ${files.name} and the checkpoint of size ${tree.size} have conflicting histories, both signed by the key of ${log.name}`,
      { hint: 'Keep both checkpoints: together they are evidence.' },
    );
  }
}

export function largestOf(all: readonly Largest[]): Largest {
  return all.reduce((largest, one) => (exceeds(one, largest) ? one : largest), NOTHING);
}

/** The largest checkpoint or end of the log, if it is larger than `archived`. Otherwise size 0. */
export async function readPending(files: Files, log: Verifier, archived: number): Promise<Largest> {
  const largest = largestIn(await readRecords(files), log);
  const size = Math.max(largest.size, (await readClosure(files, log))?.size ?? 0);
  if (size > archived && size === largest.size) return largest;
  return { size: size > archived ? size : 0, note: '', isCorrupt: largest.isCorrupt === true };
}

/** Explains why `archived` entries may not be the whole log, according to a location. */
export function shortfallOf(
  { name }: Files,
  { size, isCorrupt }: Largest,
  archived: number,
): string | undefined {
  if (size > archived)
    return `${name} shows that the log has signed ${size} entries, but only ${archived} are archived`;
  return isCorrupt
    ? `${NEXT} or a backup of ${name} is corrupt, so the log may have signed more than ${archived} entries`
    : undefined;
}

interface RaiseOptions {
  readonly files: WritableFiles;
  readonly log: Verifier;
  /** Throws if the stored checkpoint is from another history. */
  readonly checkStored: (stored: Checkpoint) => Promise<void>;
  /** A corrupt file may have been larger, so by default it is kept and reported. */
  readonly replacesCorrupt: boolean;
}

/** Keeps a file that is at least as large. */
export async function raiseNext(
  { files, log, checkStored, replacesCorrupt }: RaiseOptions,
  offered: Largest,
): Promise<void> {
  for (;;) {
    const file = await files.get(NEXT);
    const stored = openFile(file, NEXT, log);
    if (stored.checkpoint) await checkStored(stored.checkpoint);
    if (stored.isCorrupt ? !replacesCorrupt : !exceeds(offered, stored)) return;
    if (await files.put(NEXT, encodeUtf8(offered.note), file ? { tag: file.tag } : 'new')) return;
  }
}

/**
 * Copies a source's unverifiable record that the log may have signed more than `archived` entries.
 * It never replaces a pending checkpoint, which may be restorable.
 */
export async function copyUnverified(
  files: WritableFiles,
  log: Verifier,
  offered: Largest,
  archived: number,
): Promise<void> {
  const isLarger = offered.size > archived;
  if (isLarger ? offered.checkpoint : !offered.isCorrupt) return;
  // An empty file is corrupt too, and publishes no arbitrary content.
  const bytes = encodeUtf8(isLarger ? offered.note : '');
  for (;;) {
    const file = await files.get(NEXT);
    const stored = openFile(file, NEXT, log);
    if (stored.isCorrupt || stored.size > archived) return;
    if (await files.put(NEXT, bytes, file ? { tag: file.tag } : 'new')) return;
  }
}

function exceeds(one: Largest, other: Largest): boolean {
  return one.size > other.size || (one.size === other.size && !!one.checkpoint && !other.checkpoint);
}

function openFile(file: File | undefined, path: string, log: Verifier): Largest {
  if (!file) return NOTHING;
  const note = decodeUtf8(file.bytes) ?? '';
  try {
    const checkpoint = openCheckpoint(note, log, nativeVerify);
    return { size: checkpoint.size, note, checkpoint };
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    // An unknown key may be the log's new one, if the rotations are unwritten or were rolled back.
    const counts = error.code === 'key-retired' || (error.code === 'note-unsigned' && path !== CHECKPOINT);
    const size = (counts && declaredSize(note, log.name)) || 0;
    return size > 0 ? { size, note } : { ...NOTHING, isCorrupt: path !== CHECKPOINT };
  }
}

/** The unverified size of a checkpoint. Undefined if it is malformed or of another log. */
function declaredSize(note: string, name: string): number | undefined {
  try {
    const { origin, size } = parseCheckpoint(parseNote(note).text);
    return origin === name ? size : undefined;
  } catch {
    return undefined;
  }
}

/**
 * For readers without the log key: the unverified size in `checkpoint`, `successor` and optionally
 * the records, by path. Undefined for an unusable file, and for a missing `checkpoint`.
 */
export async function readDeclaredSizes(
  files: Files,
  name: string,
  withRecords: boolean,
): Promise<ReadonlyMap<string, number | undefined>> {
  const records = withRecords
    ? await readAllRecords(files)
    : [[CHECKPOINT, await files.get(CHECKPOINT)] as const];
  const sizes = new Map<string, number | undefined>([[CHECKPOINT, undefined]]);
  for (const [path, file] of records)
    if (file) sizes.set(path, declaredSize(decodeUtf8(file.bytes) ?? '', name));
  const end = await files.get(SUCCESSOR);
  return end ? sizes.set(SUCCESSOR, declaredEndSize(decodeJson(end.bytes))) : sizes;
}

const WAIT_MS = 10_000;
const POLL_MS = 250;

/** Waits a limited time for `checkpoint` to reach `size`, in case an archiver is running. */
export async function waitForArchiver(
  files: Files,
  log: Verifier,
  size: number,
  wait: (ms: number) => Promise<void> = sleep,
): Promise<void> {
  for (let waited = 0; size > 0 && waited < WAIT_MS; waited += POLL_MS) {
    const key = await resolveCurrentKey(files, log);
    if (openFile(await files.get(CHECKPOINT), CHECKPOINT, key).size >= size) return;
    await wait(POLL_MS);
  }
}
