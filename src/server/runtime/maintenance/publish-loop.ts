// Runs the rounds of the writer while this node leads, and reports to their duties.
import { POLL_MS, type Round } from '../../archive/publish/schedule.ts';
import { waitAtMost } from '../../../core/base/clock.ts';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { type TieringOptions } from './tiering.ts';
import { counter } from '../../../core/base/metrics.ts';

export interface PublishLoop {
  /**
   * Call when a request of the writer has finished. The upload may be waiting for a commit or a
   * sweep of another loop, so their requests count too.
   */
  readonly advance: () => void;
  /** Runs a last round, so that a stopping log is fully archived. */
  readonly close: () => Promise<void>;
}

export interface PublishLoopOptions extends TieringOptions {
  /**
   * For a sole writer: called once it has found another writer's manifest, and has stopped signing.
   */
  readonly onLost?: (() => Promise<void>) | undefined;
}

const GRACE_MS = 10_000;
/** The longest backoff, in publishing intervals. */
const BACKOFF_INTERVALS = 6;

export function startPublishLoop(
  options: PublishLoopOptions,
  round: (isLast: boolean) => Promise<Round>,
): PublishLoop {
  const { writer, store, everyMs, node, onLost } = options;
  const { health, duties, metrics, logger, onReopenDue } = options.context;
  const failures = counter(
    metrics.registry,
    'qed_archive_failures_total',
    'Failed publications and sweeps of the archive. They are retried.',
  );
  const upload = duties.start('upload', everyMs);
  const backlog = duties.start('backlog', 2 * everyMs);
  const sweep = duties.start('sweep', everyMs);
  const lock = duties.start('lock', everyMs);
  // A round performs these two when they are due. If one hangs, the upload becomes overdue.
  for (const duty of [sweep, lock]) duty.succeed(Infinity);
  const stop = new AbortController();
  let lastError: unknown;
  /** Failed publications in a row. A failed sweep does not stop them. */
  let attempts = 0;
  let { term } = node.cluster.status();
  let isLost = false;
  /** Remembered, because the writer has no contents during an outage. */
  let archivedSize = 0;
  /** The size of the log at a past time, and how far the archive was then behind. */
  let goal = { size: 0, behind: 0 };

  /** The backlog is in order if the archive reaches an earlier size of the log, or gains on it. */
  function checkBacklog(isWriter: boolean): void {
    archivedSize = writer.contents?.size ?? archivedSize;
    const size = (node.reader.version ?? -1) + 1;
    const behind = size - archivedSize;
    if (isWriter && archivedSize < goal.size && behind >= goal.behind) return;
    goal = { size, behind };
    backlog.succeed();
  }

  function describe(error: unknown): string {
    const subject = attempts > 0 ? 'cannot archive to' : 'new events are archived, but a check failed for';
    return `${subject} ${store.name}: ${error instanceof QedError ? error.message : String(error)}`;
  }

  function report(error: unknown): void {
    if (error === lastError) return;
    if (error === undefined) logger.info(`archiving to ${store.name} recovered`);
    else {
      failures.inc();
      const message = describe(error);
      if (message !== describe(lastError)) logger.error({ err: error }, `${message}; retrying`);
    }
    lastError = error;
  }

  function reportRound({ pauseMs, lockError, sweepError }: Round): void {
    attempts = 0;
    upload.succeed(pauseMs);
    if (lockError === undefined) lock.succeed(Infinity);
    else lock.fail(lockError);
    if (sweepError === undefined) sweep.succeed(Infinity);
    else sweep.fail(sweepError);
    report(lockError ?? sweepError);
  }

  function mayWrite(): boolean {
    try {
      health.checkSigning();
    } catch {
      return false;
    }
    return node.cluster.status().isLeader && health.status().isStateUsable;
  }

  /** Returns the pause before the next step. */
  async function step(): Promise<number> {
    if (isLost) onReopenDue?.();
    const isWriter = mayWrite();
    checkBacklog(isWriter);
    if (!isWriter) {
      writer.release();
      lastError = undefined;
      upload.succeed();
      for (const duty of [sweep, lock]) duty.succeed(Infinity);
      return Math.min(POLL_MS, everyMs);
    }
    // Another node may have led during the pause.
    if (term !== node.cluster.status().term) writer.release();
    term = node.cluster.status().term;
    try {
      const outcome = await round(stop.signal.aborted);
      if (!outcome.isPostponed) reportRound(outcome);
      return outcome.pauseMs;
    } catch (error) {
      if (onLost && hasCode(error, 'archive-foreign')) {
        health.hold(new QedError('busy', 'this node has stopped: another machine has taken its archive'));
        await onLost();
        isLost = true;
        return 0;
      }
      attempts++;
      upload.fail(error);
      if (mayWrite()) report(health.reportReadError(error));
      return backoffMs(attempts - 1, { initialMs: everyMs, maxMs: BACKOFF_INTERVALS * everyMs });
    }
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) await sleep(await step(), stop.signal);
    await step();
    // Without this write, a recovery only waits longer.
    await writer.resign().catch((err: unknown) => logger.debug({ err }, `cannot release ${store.name}`));
  }

  const running = run();
  return {
    advance: () => upload.advance(),
    close: async () => {
      stop.abort();
      await waitAtMost(GRACE_MS, running);
      writer.release();
    },
  };
}
