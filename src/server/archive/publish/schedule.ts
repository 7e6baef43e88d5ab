// Decides when to publish, to check an idle archive, to lock a checkpoint, and to sweep.
import { readU64 } from '../../../core/crypto/encoding.ts';
import { looksLikeCosignature, parseNote } from '../../../core/crypto/note.ts';
import { sizeOf } from './extend.ts';
import { IDLE_CHECK_MS } from './sole-writer.ts';
import { type PublishedLog, type ArchiveWriter } from './archive-writer.ts';

export interface ScheduleOptions {
  readonly writer: ArchiveWriter;
  readonly log: Pick<PublishedLog, 'checkpoint' | 'hasErasure'>;
  /** The pause after a publication, which costs at least three writes. */
  readonly everyMs: number;
  readonly monotonic: () => number;
}

export interface Round {
  readonly pauseMs: number;
  /** True if the round has put off its publication, and so says nothing about the store. */
  readonly isPostponed?: boolean;
  /** Why the last lock failed. It does not stop publications, and neither does a failed sweep. */
  readonly lockError?: unknown;
  readonly sweepError?: unknown;
}

export const POLL_MS = 250;
const SWEEP_MS = 24 * 3_600_000;
/** An upload of the previous writer, or one that timed out, may arrive after the first sweep. */
const SECOND_SWEEP_MS = 600_000;
const SWEEP_RETRY_MS = 300_000;
const LOCK_MS = 3_600_000;
const LOCK_RETRY_MS = 60_000;
/** How long an erasure may delay a publication while it waits for its checkpoint. */
const ERASURE_WAIT_MS = 5_000;

/** Returns a function that performs one round. `isLast` is true before a shutdown. */
export function createSchedule({
  writer,
  log,
  everyMs,
  monotonic,
}: ScheduleOptions): (isLast?: boolean) => Promise<Round> {
  const pollMs = Math.min(POLL_MS, everyMs);
  let checkAt = 0;
  let sweep: { readonly at: number; readonly error?: unknown } = { at: 0 };
  let secondSweepAt = 0;
  // Not persisted: a new process locks at once, so restarts and elections never postpone a lock.
  let lock: { readonly at: number; readonly size: number; readonly error?: unknown } = { at: 0, size: 0 };
  let waitingSince: number | undefined;

  /** Readers accept a tombstone only with a checkpoint that includes its erasure. */
  async function awaitsErasure(): Promise<boolean> {
    const offered = log.checkpoint();
    if (
      offered !== undefined &&
      (await log.hasErasure({ first: sizeOf(offered), end: Number.MAX_SAFE_INTEGER }))
    ) {
      waitingSince ??= monotonic();
      if (monotonic() - waitingSince < ERASURE_WAIT_MS) return true;
    }
    waitingSince = undefined;
    return false;
  }

  async function publish(): Promise<number> {
    const isCheckDue = monotonic() >= checkAt;
    // An idle log is cosigned every few seconds. Storing that serves as the idle check.
    const outcome = await writer.publish(
      (offered, published) =>
        (isCheckDue || cosignedAt(published) === 0) && cosignedAt(offered) > cosignedAt(published),
    );
    if (outcome === 'unchanged') {
      if (!isCheckDue || !writer.contents) return pollMs;
      await writer.confirm();
    }
    checkAt = monotonic() + IDLE_CHECK_MS;
    return { unchanged: pollMs, partial: 0, published: everyMs }[outcome];
  }

  async function lockIfDue(isLast: boolean): Promise<void> {
    const { contents } = writer;
    if (!contents || contents.size === lock.size || (!isLast && monotonic() < lock.at)) return;
    try {
      if (await writer.lock(contents.checkpoint)) lock = { at: monotonic() + LOCK_MS, size: contents.size };
    } catch (error) {
      lock = { at: monotonic() + LOCK_RETRY_MS, size: lock.size, error };
    }
  }

  async function sweepIfDue(): Promise<void> {
    if (!writer.contents || (writer.hasSwept && monotonic() < sweep.at)) return;
    const start = monotonic();
    if (!writer.hasSwept) secondSweepAt = start + SECOND_SWEEP_MS;
    sweep = await writer.sweep().then(
      () => ({ at: start < secondSweepAt ? secondSweepAt : monotonic() + SWEEP_MS }),
      (error: unknown) => ({ at: monotonic() + SWEEP_RETRY_MS, error }),
    );
  }

  return async (isLast = false) => {
    if (await awaitsErasure()) return { pauseMs: pollMs, isPostponed: true };
    const pauseMs = await publish();
    await lockIfDue(isLast);
    await sweepIfDue();
    return { pauseMs, lockError: lock.error, sweepError: sweep.error };
  };
}

/** The time of the latest cosignature, or 0. Unverified: an archive has no witness policy. */
function cosignedAt(note: string): number {
  const cosignatures = parseNote(note).signatures.filter(looksLikeCosignature);
  return Math.max(0, ...cosignatures.map(({ signature }) => readU64(signature) ?? 0));
}
