// Syncs an archive to the log's latest checkpoint; docs/guides/archive.md explains the write order.
// All data is verified against the new checkpoint (tile-reader.ts) before it is written, and the
// archive's previous checkpoint must be a prefix of it.
import { openCheckpoint, type Checkpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { encodeUtf8, equalBytes, readU64 } from '../crypto/encoding.ts';
import { COSIGNATURE_BYTES, parseNote } from '../crypto/note.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { edgeTile, levelsAt, TILE_WIDTH } from '../trees/history/position.ts';
import { formatTilePath } from '../trees/history/tlog-tiles.ts';
import { type File, type Files } from '../storage/archive-files.ts';
import { createConcurrencyLimiter } from '../base/concurrency-limit.ts';
import { openTree, widthAt, type Tree } from '../replay/tile-reader.ts';
import { type PayloadCounts, emptyCounts } from '../replay/payload-rules.ts';
import { CHECKPOINT, readNote, textOf } from './signed-notes.ts';
import {
  largestOf,
  raiseNext,
  readDeclaredSizes,
  shortfallOf,
  type Largest,
  checkNext,
  markNextCorrupt,
  readNext,
} from './largest-checkpoint.ts';
import { checkArchiveFormat } from './format-file.ts';
import { claimArchive } from './owner-file.ts';
import { createPrivateWriter, type PrivateWriterOptions } from './private-writer.ts';
import { checkUnrecordedTiles } from './unrecorded-tiles.ts';

export interface ArchiverOptions extends PrivateWriterOptions {
  /**
   * The first checkpoint covering a version, if the source serves old ones. Lets a large log be
   * archived in resumable steps.
   */
  readonly checkpointAt?: ((version: number) => Promise<string | undefined>) | undefined;
  /** Events per step. */
  readonly stepEvents?: number | undefined;
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

export interface Progress {
  /** Events whose files are written. */
  readonly events: number;
  readonly of: number;
}

export interface Archived {
  /** Archive size before the call. */
  readonly from: number;
  /** Archive size after the call. */
  readonly size: number;
  readonly note: string;
  /** Covers the versions that this call copied, and earlier payloads that are still withheld. */
  readonly payloads: PayloadCounts;
  /** Set if the log may have signed more, the source lags, or withheld payloads were skipped. */
  readonly shortfall: string | undefined;
  /** Set if payloads that are due for deletion were kept. */
  readonly deferredExpiry?: string | undefined;
}

export interface Archiver {
  /** The last observed archive size. */
  readonly size: number;
  /**
   * Archives everything published at the time of the call. Resolves with undefined for an empty
   * log. Errors of kind `unavailable` are retryable. Calls must not overlap.
   */
  readonly advance: () => Promise<Archived | undefined>;
}

/** Maximum concurrent writes. */
const CONCURRENCY = 24;
/** 512 tile files, plus their payload chunks. */
const STEP_EVENTS = 2 ** 16;
/**
 * An idle log is cosigned every few seconds. The archived checkpoint is refreshed only when the
 * cosignatures are at least this much newer.
 */
const FRESHER_S = 60;
const RECHECK_MS = 60_000;

export function createArchiver(options: ArchiverOptions): Archiver {
  const {
    source,
    files,
    log,
    hash,
    onProgress = () => undefined,
    isLeader = false,
    now = Date.now,
  } = options;
  let isClaimed = false;
  /** The largest archive size read or written, for rollback detection. */
  let sizeSeen = 0;
  /** When the archive last passed that check, and its size if it has failed since. */
  const lastRead: { time: number; shrunkTo?: number | undefined } = { time: 0 };
  /** The last processed `checkpoint` and `next` of the source, and the result. */
  let done: Pass | undefined;
  const privateFiles = createPrivateWriter(options);

  async function advance(): Promise<Archived | undefined> {
    // Read before the checkpoint, so that the growth of the source is no shortfall.
    const offered = await readNext(source, log);
    // Likewise, so that the progress of another archiver does not make the source appear behind.
    const held = await heldSize();
    const note = await readNote(source, CHECKPOINT);
    if (note === undefined) return undefined;
    const payloads = emptyCounts();
    // Fast path: an unchanged source needs only an occasional check for a rollback.
    let last = done?.note === note && done.next === offered.note && !offered.isCorrupt ? done : undefined;
    let shortfall: string | undefined;
    if (last && (lastRead.shrunkTo !== undefined || now() - lastRead.time >= RECHECK_MS)) await readCurrent();
    if (!last) {
      if (!isClaimed) await checkFormats();
      const target = { ...openWith(log, note, source), note };
      if (target.size === 0) return undefined;
      if (!isClaimed) await claimArchive(files, log);
      isClaimed = true;
      const stored = await readNext(files, log);
      const tree = await openTree({ files: source, hash, checkpoint: target });
      await checkNext(source, offered, tree);
      await checkNext(files, stored, tree);
      if (!done) await checkUnrecordedTiles(files, log, source, tree);
      const largest = largestOf([{ ...target, checkpoint: target }, stored, offered]);
      // Precedes the entries, so that an interrupted copy never verifies better than its source.
      const copyNext = async (size: number): Promise<void> => {
        await recordLargest(largest, tree);
        if (offered.isCorrupt) await markNextCorrupt(files, log, size);
      };
      const result = await syncTo(target, copyNext, tree, payloads);
      last = { note, next: offered.note, tree, result };
      shortfall =
        shortfallOf(source, offered, result.size) ??
        shortfallOf(files, isLeader ? { ...stored, isCorrupt: false } : stored, result.size) ??
        lagOf(source, target.size, Math.min(held, result.size));
    }
    const { tree, result } = last;
    done = shortfall === undefined ? { ...last, result: { ...result, from: result.size } } : undefined;
    const skipped = await privateFiles.maintain(tree, result.size, payloads);
    return { ...result, payloads, shortfall: shortfall ?? skipped.refetch, deferredExpiry: skipped.expiry };
  }

  /** The size that the source must have reached. Unverified before the first sync. */
  async function heldSize(): Promise<number> {
    if (isLeader) return 0;
    if (sizeSeen > 0) return sizeSeen;
    return (await readDeclaredSizes(files, log.name, false)).get(CHECKPOINT) ?? 0;
  }

  /** Records `largest` in `next`, unless that file has another history than the source's tree. */
  function recordLargest(largest: Largest, tree: Tree): Promise<void> {
    async function checkStored(stored: Checkpoint): Promise<void> {
      if (stored.size <= tree.size) {
        if (!equalBytes(await tree.rootAt(stored.size), stored.root)) throw forkError();
        return;
      }
      await compare(stored, tree).catch((error: unknown) => {
        // Without its tiles, a fork shows only when the source reaches that size.
        if (!(error instanceof QedError) || error.code !== 'archive-damaged') throw error;
      });
    }
    return raiseNext({ files, log, checkStored, replacesCorrupt: isLeader }, largest);
  }

  async function checkFormats(): Promise<void> {
    await checkArchiveFormat(source);
    await checkArchiveFormat(files);
  }

  /** Archives in steps until the target is covered. */
  async function syncTo(
    target: Signed,
    copyNext: (size: number) => Promise<void>,
    tree: Tree,
    counts: PayloadCounts,
  ): Promise<Synced> {
    let from: number | undefined;
    for (;;) {
      const current = await readCurrent();
      from ??= current.size;
      if (current.size >= target.size) {
        await compare(current, target);
        await copyNext(current.size);
        await privateFiles.write(tree, current.size, counts);
        if (!isFresher(target, current)) return { from, size: current.size, note: current.note };
        if (!(await replace(current.file, target.note))) continue;
        return { from, size: target.size, note: target.note };
      }
      if (!equalBytes(await tree.rootAt(current.size), current.root) && current.size > 0) throw forkError();
      await copyNext(tree.size);
      const next = await nextStop(current.size, target, tree);
      const part =
        next === target
          ? tree
          : await openTree({ files: source, hash, checkpoint: next, laterSize: target.size });
      await writeTiles(part, current.size, target.size);
      // Erased payloads must be removed before the checkpoint covers the erasure.
      await privateFiles.write(part, current.size, counts, () => Promise.resolve(tree));
      if (!(await replace(current.file, next.note))) continue;
      sizeSeen = next.size;
      if (next === target) return { from, size: target.size, note: target.note };
    }
  }

  /** The target or an intermediate checkpoint. */
  async function nextStop(from: number, target: Signed, tree: Tree): Promise<Signed> {
    const { checkpointAt, stepEvents = STEP_EVENTS } = options;
    if (!checkpointAt || target.size - from <= stepEvents) return target;
    const note = await checkpointAt(from + stepEvents - 1);
    if (note === undefined) return target;
    const stop = openWith(log, note, source);
    if (stop.size <= from || stop.size >= target.size) return target;
    if (!equalBytes(await tree.rootAt(stop.size), stop.root)) throw forkError();
    return { ...stop, note };
  }

  /** Compare-and-swap. Returns false if another archiver won the race. */
  function replace(observed: File | undefined, note: string): Promise<boolean> {
    return files.put(CHECKPOINT, encodeUtf8(note), observed ? { tag: observed.tag } : 'new');
  }

  /** The source node may lag behind the archive, but must have the same history. */
  async function compare(
    current: Checkpoint,
    { size, root }: Pick<Checkpoint, 'size' | 'root'>,
  ): Promise<void> {
    const known =
      current.size === size
        ? current.root
        : await (await openTree({ files, hash, checkpoint: current })).rootAt(size);
    if (!equalBytes(known, root)) throw forkError();
  }

  /** Reads the archive's current checkpoint. */
  async function readCurrent() {
    const file = await files.get(CHECKPOINT);
    const note = file && textOf(file, CHECKPOINT);
    const { size, root } =
      note === undefined ? { size: 0, root: new Uint8Array(0) } : openWith(log, note, files);
    const origin = log.name;
    lastRead.shrunkTo = size < sizeSeen ? size : undefined;
    if (size < sizeSeen)
      throw new QedError('head-rollback', `${files.name} shrank to size ${size} from ${sizeSeen}`, {
        hint: 'The archive lost files or was rolled back. Audit it, or archive to another location.',
      });
    sizeSeen = size;
    lastRead.time = now();
    return { size, root, file, note: note ?? '', origin };
  }

  async function writeTiles(tree: Tree, from: number, of: number): Promise<void> {
    const limiter = createConcurrencyLimiter(CONCURRENCY);
    const write = (path: string, bytes: Uint8Array): Promise<void> => limiter.run(() => create(path, bytes));
    for await (const { name, bytes, leafHashes, entries } of tree.bundles(edgeTile(from, 0))) {
      await write(formatTilePath(name), bytes);
      await write(formatTilePath({ ...name, level: 0 }), leafHashes);
      onProgress({ events: name.index * TILE_WIDTH + entries.length, of });
    }
    for (let level = 1; level < levelsAt(tree.size); level++) {
      for (let index = edgeTile(from, level); ; index++) {
        const width = widthAt(tree.size, level, index);
        if (width === 0) break;
        await write(formatTilePath({ level, index, width }), await tree.hashes(level, index));
      }
    }
    await limiter.end();
  }

  /** An existing file must have identical content. */
  async function create(path: string, bytes: Uint8Array): Promise<void> {
    if (await files.put(path, bytes, 'new')) return;
    const found = await files.get(path);
    if (found && equalBytes(found.bytes, bytes)) return;
    throw new QedError('archive-foreign', `${path} of ${files.name} already exists with different content`, {
      hint: 'The file is corrupt or from another log. Find the cause and remove it, or archive to another location.',
    });
  }

  function forkError(): QedError {
    return new QedError(
      'consistency-mismatch',
      `${source.name} and ${files.name} have conflicting histories, both signed by the key of ${log.name}`,
      {
        hint: `Nothing was written. Keep both checkpoints: together they are evidence. qed audit ${source.name} --compare ${files.name}`,
      },
    );
  }

  return {
    get size() {
      return lastRead.shrunkTo ?? sizeSeen;
    },
    advance,
  };
}

function lagOf({ name }: Files, size: number, archived: number): string | undefined {
  if (size >= archived) return undefined;
  return `${name} has only ${size} of the ${archived} archived entries: it lags or was rolled back`;
}

function openWith(key: Verifier, note: string, where: Files): Checkpoint {
  try {
    return openCheckpoint(note, key, nativeVerify);
  } catch (cause) {
    if (!(cause instanceof QedError)) throw cause;
    throw new QedError(cause.code, `the checkpoint of ${where.name}: ${cause.message}`, { cause });
  }
}

type Synced = Omit<Archived, 'payloads' | 'shortfall' | 'deferredExpiry'>;

interface Pass {
  readonly note: string;
  readonly next: string;
  readonly tree: Tree;
  readonly result: Synced;
}

interface Signed extends Checkpoint {
  readonly note: string;
}

/** True for the same size with sufficiently newer cosignatures. */
function isFresher(target: Signed, current: Signed): boolean {
  return target.size === current.size && cosignedAt(target) >= cosignedAt(current) + FRESHER_S;
}

/** The latest cosignature time. Unverified, because an archive has no witness policy. */
function cosignedAt({ note }: Signed): number {
  const { signatures } = parseNote(note);
  const times = signatures.map(({ signature }) =>
    signature.length === COSIGNATURE_BYTES ? (readU64(signature) ?? 0) : 0,
  );
  return Math.max(...times);
}
