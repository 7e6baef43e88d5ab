// Runs the rounds of the publisher while this node leads, and reports their failures.
import { type FastifyBaseLogger } from 'fastify';
import { Counter } from 'prom-client';
import { type Publisher } from '../../archive/publish/publisher.ts';
import { POLL_MS, type Round } from '../../archive/publish/schedule.ts';
import { waitAtMost } from '../../base/clock.ts';
import { QedError } from '../../base/errors.ts';
import { backoffMs } from '../../base/retry.ts';
import { sleep } from '../../base/sleep.ts';
import { type Node, type NodeContext } from '../node.ts';

interface PublishLoopOptions {
  readonly publisher: Publisher;
  readonly round: () => Promise<Round>;
  readonly store: { readonly name: string };
  readonly everyMs: number;
  readonly node: Node;
  readonly context: Pick<NodeContext, 'health' | 'metrics'>;
  readonly logger: FastifyBaseLogger;
}

export interface PublishLoop {
  readonly failure: () => string | undefined;
  /** Runs a last round, so that a stopping log is fully archived. */
  readonly close: () => Promise<void>;
}

const GRACE_MS = 10_000;
/** The longest backoff, in publishing intervals. */
const BACKOFF_INTERVALS = 6;

export function startPublishLoop(options: PublishLoopOptions): PublishLoop {
  const { publisher, round, store, everyMs, node, logger } = options;
  const { health, metrics } = options.context;
  const failures = new Counter({
    name: 'qed_archive_failures_total',
    help: 'Failed publications and sweeps of the archive. They are retried.',
    registers: [metrics.registry],
  });
  const stop = new AbortController();
  let lastError: unknown;
  let attempts = 0;
  let term = 0;

  function report(error: unknown): void {
    if (error === lastError) return;
    if (error === undefined) logger.info(`archiving to ${store.name} recovered`);
    else {
      failures.inc();
      if (describe(error) !== describe(lastError))
        logger.error({ err: error }, `cannot archive to ${store.name}; retrying`);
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
    if (!mayWrite()) {
      publisher.release();
      lastError = undefined;
      return Math.min(POLL_MS, everyMs);
    }
    // Another node may have led during the pause.
    if (term !== node.cluster.status().term) publisher.release();
    term = node.cluster.status().term;
    try {
      const { pauseMs, sweepError } = await round();
      attempts = 0;
      report(sweepError);
      return pauseMs;
    } catch (error) {
      if (mayWrite()) report(health.reportReadError(error));
      return backoffMs(attempts++, { initialMs: everyMs, maxMs: BACKOFF_INTERVALS * everyMs });
    }
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) await sleep(await step(), stop.signal);
    await step();
  }

  const running = run();
  return {
    failure: () =>
      lastError === undefined ? undefined : `cannot archive to ${store.name}: ${describe(lastError)}`,
    async close() {
      stop.abort();
      await waitAtMost(GRACE_MS, running);
      publisher.release();
    },
  };
}

function describe(error: unknown): string {
  return error instanceof QedError && error.hint ? `${error.message}. ${error.hint}` : String(error);
}
