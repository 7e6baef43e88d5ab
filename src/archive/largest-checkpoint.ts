// The largest size that an archive shows the log to have signed. `checkpoint` is smaller after an
// archiver has crashed, or after a rollback. Archivers record it in `next`, which only grows.
import { QedError } from '../base/errors.ts';
import { sleep } from '../base/sleep.ts';
import { openCheckpoint, parseCheckpoint, type Checkpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { decodeUtf8, encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { parseNote } from '../crypto/note.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { type File, type Files, type WritableFiles } from '../storage/archive-files.ts';
import { CHECKPOINT, NEXT } from './signed-notes.ts';

export interface Largest {
  /** 0 if there is no checkpoint. */
  readonly size: number;
  readonly note: string;
  readonly checkpoint?: Checkpoint;
  /** The file is not a checkpoint of this log, so `size` may be too low. */
  readonly isCorrupt?: boolean;
}

const NOTHING: Largest = { size: 0, note: '' };

export async function readNext(files: Files, log: Verifier): Promise<Largest> {
  return openFile(await files.get(NEXT), log);
}

/** The larger of `next` and `checkpoint`. Ignores corrupt files. */
export async function readLargest(files: Files, log: Verifier): Promise<Largest> {
  return largestOf([await readNext(files, log), openFile(await files.get(CHECKPOINT), log)]);
}

export function largestOf(all: readonly Largest[]): Largest {
  return all.reduce((largest, one) => (one.size > largest.size ? one : largest), NOTHING);
}

/** Throws if a `next` that is no larger than `tree` is from another history. */
export async function checkNext(files: Files, { checkpoint }: Largest, tree: Tree): Promise<void> {
  if (!checkpoint || checkpoint.size === 0 || checkpoint.size > tree.size) return;
  if (equalBytes(await tree.rootAt(checkpoint.size), checkpoint.root)) return;
  throw new QedError(
    'consistency-mismatch',
    `${NEXT} of ${files.name} and the checkpoint of size ${tree.size} have conflicting histories, both signed by the key of ${checkpoint.origin}`,
    { hint: 'Keep both checkpoints: together they are evidence.' },
  );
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
    ? `${NEXT} of ${name} is corrupt, so the log may have signed more than ${archived} entries`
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
    const stored = openFile(file, log);
    if (stored.checkpoint) await checkStored(stored.checkpoint);
    if (stored.isCorrupt ? !replacesCorrupt : offered.size <= stored.size) return;
    if (await files.put(NEXT, encodeUtf8(offered.note), file ? { tag: file.tag } : 'new')) return;
  }
}

/**
 * Records that the source's `next` is corrupt, so the log may have signed more than `archived`
 * entries. It never replaces a pending checkpoint, which may be restorable.
 */
export async function markNextCorrupt(files: WritableFiles, log: Verifier, archived: number): Promise<void> {
  // An empty file is corrupt too, and publishes no arbitrary content.
  const bytes = new Uint8Array(0);
  for (;;) {
    const file = await files.get(NEXT);
    const stored = openFile(file, log);
    if (stored.isCorrupt || stored.size > archived) return;
    if (await files.put(NEXT, bytes, file ? { tag: file.tag } : 'new')) return;
  }
}

function openFile(file: File | undefined, log: Verifier): Largest {
  if (!file) return NOTHING;
  const note = decodeUtf8(file.bytes) ?? '';
  try {
    const checkpoint = openCheckpoint(note, log, nativeVerify);
    return { size: checkpoint.size, note, checkpoint };
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    return { ...NOTHING, isCorrupt: true };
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
 * For readers without the log key: the unverified size in `checkpoint` and optionally `next`, by
 * path. Undefined for an unusable file, and for a missing `checkpoint`.
 */
export async function readDeclaredSizes(
  files: Files,
  name: string,
  withNext: boolean,
): Promise<ReadonlyMap<string, number | undefined>> {
  const sizes = new Map<string, number | undefined>([[CHECKPOINT, undefined]]);
  for (const path of withNext ? [NEXT, CHECKPOINT] : [CHECKPOINT]) {
    const file = await files.get(path);
    if (file) sizes.set(path, declaredSize(decodeUtf8(file.bytes) ?? '', name));
  }
  return sizes;
}

const WAIT_MS = 10_000;
const POLL_MS = 250;

/** Waits a limited time for `checkpoint` to reach `next`, in case an archiver is running. */
export async function waitForArchiver(
  files: Files,
  log: Verifier,
  wait: (ms: number) => Promise<void> = sleep,
): Promise<void> {
  const { size } = await readNext(files, log);
  for (let waited = 0; size > 0 && waited < WAIT_MS; waited += POLL_MS) {
    if (openFile(await files.get(CHECKPOINT), log).size >= size) return;
    await wait(POLL_MS);
  }
}
