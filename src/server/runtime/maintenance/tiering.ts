// Runs eviction on every node and the rewrites of the archive on its writer, and reports on them.
//
// Each task has its own loop and backoff, so a failing one does not delay an erasure. They take no
// lock. A rewrite commits only if its segment is unchanged, and otherwise fails with `busy`, which
// is not a failure: the next round starts from the new state.
import { Gauge } from 'prom-client';
import { type ArchiveWriter } from '../../archive/publish/archive-writer.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { waitAtMost } from '../../../core/base/clock.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { stopAll, repeat, sleep } from '../../../core/base/sleep.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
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

/** In publishing intervals: a minute and an hour by default. */
const RETRY_INTERVALS_MAX = 12;
const FILL_INTERVALS_MAX = 720;
/** A client may be waiting for its erasure. The check needs no I/O. */
const ERASURE_POLL_MS = 250;
const GRACE_MS = 10_000;

export function startTiering(options: TieringOptions): BackgroundTask {
  const { node, context, store, writer, everyMs } = options;
  const { state, health, now, cacheBytes, metrics, logger } = context;
  const fetchPage = createPeerPayloads(context.engine);
  const rewriter = new PayloadRewriter({
    state,
    store,
    writer,
    now,
    expiryCutoff: node.expiryCutoff,
    findPayloads: (versions) => findPayloads(context, fetchPage, versions),
  });
  const failing = new Gauge({
    name: 'qed_archive_task_failing',
    help: '1 if the last attempt failed, by task: eviction, or erasure, expiry or backfill in the archive.',
    labelNames: ['task'] as const,
    registers: [metrics.registry],
  });
  registerProgress(options);
  const backoff = (attempt: number, intervals: number): number =>
    backoffMs(attempt, { initialMs: everyMs, maxMs: intervals * everyMs });

  function start(task: string, pollMs: number, run: (signal: AbortSignal) => Promise<void>) {
    let failures = 0;
    return repeat(pollMs, async (signal) => {
      if (!health.status().isStateUsable) return;
      try {
        await run(signal);
        failures = 0;
        failing.set({ task }, 0);
      } catch (error) {
        if (signal.aborted || hasCode(error, 'busy')) return;
        failing.set({ task }, 1);
        logger.error({ err: health.reportReadError(error) }, `${task} failed for ${store.name}; retrying`);
        await sleep(backoff(failures++, RETRY_INTERVALS_MAX), signal);
      }
    });
  }

  let misses = 0;
  const stops = [
    start('erasure', Math.min(ERASURE_POLL_MS, everyMs), (signal) => rewriter.erase(signal)),
    start('expiry', everyMs, (signal) => rewriter.expire(signal)),
    start('backfill', everyMs, async (signal) => {
      if ((await rewriter.fill(signal)) === 0) misses = 0;
      else await sleep(backoff(misses++, FILL_INTERVALS_MAX), signal);
    }),
  ];
  if (cacheBytes !== undefined) {
    const eviction = {
      state,
      store,
      cacheBytes,
      key: node.identity.signer.verifier,
      readFloor: node.archiveFloor.read,
      expiryTime: node.clock.expiryTime,
    };
    stops.push(start('eviction', everyMs, (signal) => evictExcess(eviction, signal)));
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
