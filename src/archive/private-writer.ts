// Schedules the work on an archive's private files: new events, withheld payloads and expiry.
import { QedError } from '../base/errors.ts';
import { type Hash } from '../crypto/hash.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { emptyCounts, raiseWithheld, type PayloadCounts } from '../replay/payload-rules.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { readEntries } from '../replay/tile-source.ts';
import { type Files, type WritableFiles } from '../storage/archive-files.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../trees/history/entry.ts';
import { bundleEnd, chunkPath, HEADERS } from './chunks.ts';
import { readCutoff, writeCutoff } from './cutoff-file.ts';
import { readDeclaredSizes, readLargest, readNext } from './largest-checkpoint.ts';
import { LoggedConfig } from './logged-config.ts';
import { openNewestTree } from './newest-tree.ts';
import { copyRange, expireGroup, type CopyContext } from './private-copy.ts';
import { NO_PAYLOADS, openPrivateReaders } from './private-reader.ts';
import { eventsIn, type CopyScope } from './private-source.ts';
import { emptyState, GROUP_VERSIONS, updateState, type SyncState } from './sync-state.ts';

export interface PrivateWriterOptions {
  /** A node, or an archive of the log. */
  readonly source: Files;
  readonly files: WritableFiles;
  readonly log: Verifier;
  readonly hash: Hash;
  /** The source is the log's leader, which cannot lag. Allows replacing a corrupt `next`. */
  readonly isLeader?: boolean | undefined;
  /** Default: `payloads`. */
  readonly scope?: CopyScope | undefined;
  readonly now?: (() => number) | undefined;
  /** The size that the source node has applied. Lets payloads expire while the log is idle. */
  readonly appliedSize?: (() => number) | undefined;
  /** Limits the time for retries and expiry, so that they do not delay new events. */
  readonly isContinuous?: boolean | undefined;
}

/**
 * Opens a tree that extends the copied one, and that the archive has recorded in `next`. Only such
 * a tree can justify a tombstone: the log could withdraw any other.
 */
type OpenRecorded = () => Promise<Tree>;

interface Skipped {
  /** Why withheld payloads could not be refetched. */
  readonly refetch?: string | undefined;
  /** Why expired payloads could not be deleted. */
  readonly expiry?: string | undefined;
}

export interface PrivateWriter {
  /** Copies from the archive's size `from`, or earlier if the private files end earlier. */
  readonly write: (
    tree: Tree,
    from: number,
    counts: PayloadCounts,
    openRecorded?: OpenRecorded,
  ) => Promise<void>;
  /** Refetches withheld payloads and deletes expired ones. Needs no I/O if nothing is due. */
  readonly maintain: (tree: Tree, from: number, counts: PayloadCounts) => Promise<Skipped>;
}

/** A continuous archiver starts no further group after this time. */
const MAINTENANCE_MS = 1_000;
/** It then pauses maintenance for this multiple of the time spent. */
const PAUSE_FACTOR = 4;

export function createPrivateWriter(options: PrivateWriterOptions): PrivateWriter {
  const {
    source,
    files,
    log,
    hash,
    scope = 'payloads',
    now = Date.now,
    isContinuous,
    isLeader = false,
  } = options;
  if (scope === 'public') return publicOnly(files);
  const readers = { ...openPrivateReaders(source), ...(scope === 'headers' && { payloads: NO_PAYLOADS }) };
  const config = new LoggedConfig();
  let known = emptyState();
  let pausedUntil = 0;

  const signedSize = async () => (await readLargest(files, log)).size;

  async function update(
    tree: Tree,
    work: (context: CopyContext) => Promise<void>,
    openRecorded?: OpenRecorded,
  ): Promise<void> {
    const context = {
      files,
      config,
      isLeader,
      now,
      signedSize,
      source: { ...readers, hash, tree, newestTree: openRecorded },
    };
    known = await updateState(files, (state) => work({ ...context, state }));
  }

  async function copy(context: CopyContext, from: number): Promise<PayloadCounts> {
    const [{ state }, { size }] = [context, context.source.tree];
    // Such a source may have payloads that the archive's later entries erase.
    if (size < from && state.size < from)
      throw new QedError(
        'busy',
        `cannot complete the private files of ${from} entries: ${source.name} has only ${size}`,
        { hint: 'Use a source that has the whole log.' },
      );
    const createFrom = Math.min(from, state.size);
    const copied = await copyRange({ ...context, createFrom }, createFrom, size);
    state.size = Math.max(state.size, size);
    return copied;
  }

  const retriesOf = (state: SyncState): number[] => (scope === 'payloads' ? [...state.withheld] : []);

  return {
    async write(tree, from, counts, openRecorded) {
      let copied = emptyCounts();
      async function work(context: CopyContext): Promise<void> {
        copied = await copy(context, from);
      }
      await update(tree, work, openRecorded);
      for (const status of ['present', 'erased', 'expired', 'withheld'] as const)
        counts[status] += copied[status];
    },
    async maintain(tree, from, counts) {
      const [started, time] = [performance.now(), now()];
      if (started < pausedUntil || retriesOf(known).length + dueGroups(known, time).length === 0) return {};
      const isOver = () => isContinuous === true && performance.now() > started + MAINTENANCE_MS;
      await update(tree, async (context) => {
        // The state was lost while the log was idle.
        if (context.state.size < tree.size) await copy(context, from);
        // Another archiver is ahead, and this source may lack a hold.
        if (context.state.size !== tree.size) return;
        raiseWithheld(counts, await refetch(context, retriesOf(context.state), isOver));
        await expire(context, options, createPolicyCheck(tree, { files: source, log, hash }), isOver);
      });
      if (isContinuous) pausedUntil = started + (1 + PAUSE_FACTOR) * (performance.now() - started);
      return {
        refetch:
          known.size > tree.size && retriesOf(known).length > 0
            ? `${files.name} lacks payloads, which cannot be fetched from ${source.name} because it lags`
            : undefined,
        expiry:
          !isOver() && dueGroups(known, time).length > 0
            ? `${files.name} keeps expired payloads because it may lack a hold until a later event is archived, or ${source.name} has not expired them`
            : undefined,
      };
    },
  };
}

/** Resolves with the number of payloads that are still withheld. */
async function refetch(
  context: CopyContext,
  groups: readonly number[],
  isOver: () => boolean,
): Promise<number> {
  let withheld = 0;
  for (const group of groups) {
    context.state.withheld.delete(group);
    withheld += (await copyRange(context, group, group + GROUP_VERSIONS)).withheld;
    if (isOver()) break;
  }
  return withheld;
}

function dueGroups({ deadlines }: SyncState, time: number): number[] {
  return [...deadlines].filter(([, deadline]) => deadline <= time - SKEW_MS).map(([group]) => group);
}

/**
 * Expiry is judged at a time up to which the archive has every event, and so every hold. It never
 * passes the source's cutoff: one wrong clock can date the last entry and drive this process.
 */
async function expire(
  context: CopyContext,
  options: PrivateWriterOptions,
  mayLackHold: () => Promise<boolean>,
  isOver: () => boolean,
): Promise<void> {
  const { source, state } = context;
  const [now, { size }] = [context.now(), source.tree];
  if (dueGroups(state, now).length === 0) return;
  const last = (await eventsIn(source, size - 1, size))[0]!;
  const cutoff = await readCutoff(options.source);
  const isCurrent = options.appliedSize?.() === size;
  const time = Math.min(now, cutoff + SKEW_MS, isCurrent ? Infinity : last.time);
  const groups = cutoff > 0 ? dueGroups(state, time) : [];
  if (groups.length > 0) await writeCutoff(context.files, time - SKEW_MS);
  for (const group of groups) {
    if (!(await context.config.scan(source, size, isOver))) break;
    if (await mayLackHold()) break;
    await expireGroup(context, group, time - SKEW_MS);
    if (isOver()) break;
  }
}

/**
 * A long sync can miss a hold. The check is true if the source has a retention policy beyond the
 * copied tree, or entries that cannot be read yet. Expiry then waits for the next sync.
 */
function createPolicyCheck(tree: Tree, source: Parameters<typeof openNewestTree>[0]): () => Promise<boolean> {
  let checked = tree.size;
  return async () => {
    try {
      const declared = await declaredSizeOf(source.files, source.log);
      if (declared <= checked) return false;
      // Falls back to `tree` after any error.
      const newest = await openNewestTree(source, tree, declared - 1);
      if (newest.size < declared) return true;
      while (checked < newest.size) {
        const end = Math.min(newest.size, bundleEnd(checked));
        const entries = await readEntries(newest, checked, end);
        for (let at = ENTRY_KIND_AT; at < entries.length; at += ENTRY_BYTES)
          if (entries[at] === KIND.retention) return true;
        checked = end;
      }
      return false;
    } catch (error) {
      if (!(error instanceof QedError) || error.kind === 'bug') throw error;
      return true;
    }
  };
}

/** The largest size that a source claims. Infinity if a claim is unreadable. */
async function declaredSizeOf(files: Files, log: Verifier): Promise<number> {
  const next = await readNext(files, log);
  const sizes = [...(await readDeclaredSizes(files, log.name, false)).values()];
  return Math.max(next.isCorrupt ? Infinity : next.size, ...sizes.map((size) => size ?? Infinity));
}

/** A checkpoint must not cover erasures that the private files lack. */
function publicOnly(files: Files): PrivateWriter {
  return {
    async write() {
      if (await files.get(chunkPath(HEADERS, 0)))
        throw new QedError(
          'archive-foreign',
          `cannot write only public data: ${files.name} has private files`,
          {
            hint: 'Omit --public-only, or archive to another location.',
          },
        );
    },
    maintain: () => Promise.resolve({}),
  };
}
