// Runs the rounds of the writer while this node leads, and reports their failures.
import { POLL_MS, type Round } from '../../archive/publish/schedule.ts';
import { waitAtMost } from '../../../core/base/clock.ts';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { type Warning } from '../health.ts';
import { type TieringOptions } from './tiering.ts';
import { counter } from '../../../core/base/metrics.ts';

export interface PublishLoop {
  /** The current failure, if its first and latest occurrence are at least `graceMs` apart. */
  readonly failure: (graceMs: number) => Warning | undefined;
  /** Set while events wait too long, as they do for a slow store or for witnesses. */
  readonly delay: () => Warning | undefined;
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
/** How long events may wait for the archive, beyond the publishing interval. */
const DELAY_MINUTES_MAX = 15;
/** The longest backoff, in publishing intervals. */
const BACKOFF_INTERVALS = 6;

export function startPublishLoop(
  options: PublishLoopOptions,
  round: (isLast: boolean) => Promise<Round>,
): PublishLoop {
  const { writer, store, everyMs, node, onLost } = options;
  const { health, metrics, logger, onReopenDue, monotonic = () => performance.now() } = options.context;
  const failures = counter(
    metrics.registry,
    'qed_archive_failures_total',
    'Failed publications and sweeps of the archive. They are retried.',
  );
  const stop = new AbortController();
  let lastError: unknown;
  /** Failed publications in a row. A failed sweep does not stop them. */
  let attempts = 0;
  let { term } = node.cluster.status();
  let isLost = false;
  let failed = { firstAt: 0, lastAt: 0 };
  const logSize = (): number => (node.reader.version ?? -1) + 1;
  const archivedSize = (): number => writer.contents?.size ?? 0;
  /** The size of the log at a past time. It is renewed once the archive has reached it. */
  let goal = { size: 0, at: monotonic() };

  function delay(): Warning | undefined {
    const isLate = monotonic() - goal.at > DELAY_MINUTES_MAX * 60_000 + 2 * everyMs;
    if (!isLate || !mayWrite() || archivedSize() >= logSize()) return undefined;
    return {
      code: 'archive-behind',
      message: `${store.name} is more than ${DELAY_MINUTES_MAX} minutes behind`,
      hint: 'Check the connection to the archive. If the log has witnesses, check that a quorum cosigns.',
    };
  }

  function failureOf(error: unknown): Warning {
    const { message, hint } = error instanceof QedError ? error : { message: String(error) };
    const subject = attempts > 0 ? 'cannot archive to' : 'new events are archived, but a check failed for';
    return { code: 'archive-failing', message: `${subject} ${store.name}: ${message}`, hint };
  }

  function report(error: unknown): void {
    if (error === lastError) return;
    if (error === undefined) logger.info(`archiving to ${store.name} recovered`);
    else {
      failures.inc();
      const lastAt = monotonic();
      failed = { firstAt: lastError === undefined ? lastAt : failed.firstAt, lastAt };
      const { message } = failureOf(error);
      if (message !== failureOf(lastError).message) logger.error({ err: error }, `${message}; retrying`);
    }
    lastError = error;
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
    if (!isWriter || archivedSize() >= goal.size) goal = { size: logSize(), at: monotonic() };
    if (!isWriter) {
      writer.release();
      lastError = undefined;
      return Math.min(POLL_MS, everyMs);
    }
    // Another node may have led during the pause.
    if (term !== node.cluster.status().term) writer.release();
    term = node.cluster.status().term;
    try {
      const { pauseMs, maintenanceError } = await round(stop.signal.aborted);
      attempts = 0;
      report(maintenanceError);
      return pauseMs;
    } catch (error) {
      if (onLost && hasCode(error, 'archive-foreign')) {
        health.hold(new QedError('busy', 'this node has stopped: another machine has taken its archive'));
        await onLost();
        isLost = true;
        return 0;
      }
      attempts++;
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
    failure: (graceMs) =>
      lastError === undefined || failed.lastAt - failed.firstAt < graceMs ? undefined : failureOf(lastError),
    delay,
    close: async () => {
      stop.abort();
      await waitAtMost(GRACE_MS, running);
      writer.release();
    },
  };
}
