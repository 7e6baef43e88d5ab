// Runs eviction on every node and the rewrites of the archive on its writer, and reports on them.
//
// Each task has its own loop and backoff, so a failing one does not delay an erasure. They take no
// lock. A rewrite commits only if its segment is unchanged, and otherwise fails with `busy`, which
// is not a failure: the next round starts from the new state.
import { Gauge } from 'prom-client';
import { type ArchiveWriter } from '../../archive/publish/archive-writer.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { watchProgress } from '../../archive/store/watch-progress.ts';
import { waitAtMost } from '../../../core/base/clock.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { stopAll, repeat, sleep } from '../../../core/base/sleep.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type Duty, type DutyName } from '../duties.ts';
import { type BackgroundTask, type Node, type NodeContext } from '../node.ts';
import { createPeerPayloads } from './peer-payloads.ts';
import { findPayloads } from './missing-payloads.ts';
import { evictExcess } from './eviction.ts';
import { PayloadRewriter } from './payload-rewriter.ts';
import { gauge } from '../../../core/base/metrics.ts';
import { hasCode } from '../../../core/base/errors.ts';

export interface TieringOptions {
  readonly node: Node;
  readonly context: NodeContext;
  readonly store: ObjectStore;
  readonly writer: ArchiveWriter;
  readonly everyMs: number;
}

/** One attempt at a task. Resolves with the milliseconds by which to delay the next one. */
type Attempt = (signal: AbortSignal) => Promise<number>;

/** In publishing intervals: a minute and an hour by default. */
const RETRY_INTERVALS_MAX = 12;
const FILL_INTERVALS_MAX = 720;
/** A client may be waiting for its erasure. The check needs no I/O. */
const ERASURE_POLL_MS = 250;
const GRACE_MS = 10_000;

export function startTiering(options: TieringOptions): BackgroundTask {
  const { node, context, store, writer, everyMs } = options;
  const { state, health, duties, now, cacheBytes, metrics, logger } = context;
  const fetchPage = createPeerPayloads(context.engine);
  const failing = new Gauge({
    name: 'qed_archive_task_failing',
    help: '1 if the last attempt failed, by task: eviction, or erasure, expiry or backfill in the archive.',
    labelNames: ['task'] as const,
    registers: [metrics.registry],
  });
  registerProgress(options);
  const backoff = (attempt: number, intervals: number): number =>
    backoffMs(attempt, { initialMs: everyMs, maxMs: intervals * everyMs });

  /** `prepare` gets a store whose finished requests advance the task's duty. */
  function start(task: DutyName, pollMs: number, prepare: (watched: ObjectStore, duty: Duty) => Attempt) {
    const duty = duties.start(task, everyMs);
    const attempt = prepare(
      watchProgress(store, () => duty.advance()),
      duty,
    );
    let failures = 0;
    return repeat(pollMs, async (signal) => {
      // A leader that has lost its claim cannot know whether there is work.
      const lacksClaim = task !== 'eviction' && node.cluster.status().isLeader && !writer.contents;
      if (lacksClaim || !health.status().isStateUsable) {
        duty.wait(pollMs);
        return;
      }
      try {
        const pauseMs = await attempt(signal);
        failures = 0;
        failing.set({ task }, 0);
        duty.succeed(pauseMs + pollMs);
        if (pauseMs > 0) await sleep(pauseMs, signal);
      } catch (error) {
        if (signal.aborted) return;
        duty.fail(error);
        if (hasCode(error, 'busy')) return;
        failing.set({ task }, 1);
        logger.error({ err: health.reportReadError(error) }, `${task} failed for ${store.name}; retrying`);
        await sleep(backoff(failures++, RETRY_INTERVALS_MAX), signal);
      }
    });
  }

  function startRewrites(
    task: DutyName,
    pollMs: number,
    run: (rewriter: PayloadRewriter, signal: AbortSignal) => ReturnType<Attempt>,
  ) {
    return start(task, pollMs, (watched, duty) => {
      const rewriter = new PayloadRewriter({
        state,
        store: watched,
        writer,
        now,
        expiryCutoff: node.expiryCutoff,
        findPayloads: (versions) => findPayloads(context, fetchPage, versions),
        onRewritten: () => duty.succeed(),
      });
      return (signal) => run(rewriter, signal);
    });
  }

  let misses = 0;
  const stops = [
    startRewrites('erasure', Math.min(ERASURE_POLL_MS, everyMs), (rewriter, signal) =>
      rewriter.erase(signal).then(() => 0),
    ),
    startRewrites('expiry', everyMs, (rewriter, signal) => rewriter.expire(signal).then(() => 0)),
    startRewrites('backfill', everyMs, async (rewriter, signal) => {
      if ((await rewriter.fill(signal)) > 0) return backoff(misses++, FILL_INTERVALS_MAX);
      misses = 0;
      return 0;
    }),
  ];
  if (cacheBytes !== undefined) {
    const eviction = {
      state,
      cacheBytes,
      key: node.identity.signer.verifier,
      readFloor: node.archiveFloor.read,
      expiryTime: node.clock.expiryTime,
    };
    stops.push(
      start(
        'eviction',
        everyMs,
        (watched, duty) => (signal) =>
          evictExcess({ ...eviction, store: watched, onEvicted: () => duty.succeed() }, signal),
      ),
    );
  }
  return { close: () => waitAtMost(GRACE_MS, stopAll(stops)) };
}

function registerProgress({ node, context: { state, metrics, now }, writer }: TieringOptions): void {
  /** Remembered, because the writer has no contents during an outage. Unknown counts as pending. */
  let purged = 0;

  async function unpurgedMs(): Promise<number> {
    purged = writer.contents?.purged ?? purged;
    if (!node.cluster.status().isLeader || purged >= state.balloon.size) return 0;
    for await (const { kind, time } of state.systemEvents(purged, state.balloon.size))
      if (kind === KIND.erasure) return Math.max(0, now() - time);
    return 0;
  }

  gauge(
    metrics.registry,
    'qed_evicted_events',
    'Events that this node reads from the archive.',
    () => state.sealed.evictedEnd,
  );
  const locks = () => (node.cluster.status().isLeader ? writer.locks : undefined);
  gauge(
    metrics.registry,
    'qed_archive_locked_objects',
    'Replaced payloads objects that Object Lock retains, with any erased or expired payloads. 0 on followers.',
    () => locks()?.objects ?? 0,
  );
  gauge(
    metrics.registry,
    'qed_archive_locked_until_seconds',
    'Unix time at which the last of those locks ends. +Inf under a legal hold, and 0 without any.',
    () => (locks()?.until ?? 0) / 1000,
  );
  gauge(
    metrics.registry,
    'qed_unpurged_erasure_seconds',
    'Age of the oldest erasure whose payloads are still in the archive, locked objects aside. 0 on followers.',
    // A failed database must not fail the whole scrape.
    async () => (await unpurgedMs().catch(() => NaN)) / 1000,
  );
}
