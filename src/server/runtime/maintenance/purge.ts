// Deletes erased and expired payloads in the background: first from the segments, then from the
// replicated log. Stops between two segments, and resumes after a restart or a crash.
//
// Applying an erasure only hides its payloads and records that a purge is due, because apply must
// not wait for a rewrite. This loop is the only one that deletes payloads from a node's disk for
// these reasons. It never uses the bucket, so an outage of the archive cannot delay it.
// The archive's copies are deleted by payload-rewriter.ts.
import { repeat, sleep } from '../../../core/base/sleep.ts';
import { noCutoff } from '../safety/expiry-cutoff.ts';
import { type Duty } from '../duties.ts';
import { type Node, type NodeContext, type Service } from '../node.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { createPurgeLease } from '../catch-up/purge-lease.ts';
import { checkWritableAfter } from '../safety/disk-guard.ts';
import { logThrottled } from '../../../core/base/logger.ts';
import { despiteDamage } from '../../storage/sealed/damage.ts';

const POLL_MS = 250;
const RETRY_MS = 10_000;
/** How long a node deletes before it needs a new cutoff, and so learns of new holds. */
const EXPIRE_MS = 1_000;

export function purgeService(node: Node, context: NodeContext): Service {
  const { state, pipeline, now, metrics, health, duties, logger } = context;
  const { maintenance } = state;
  const lease = createPurgeLease(() => performance.now());

  async function purgeSegments(signal: AbortSignal, duty: Duty): Promise<void> {
    if (maintenance.needsPurge) await maintenance.removeErased(signal, () => duty.advance());
  }

  async function purgeLog(signal: AbortSignal): Promise<void> {
    const { purgeGeneration } = maintenance;
    if (purgeGeneration === undefined || signal.aborted || lease.defersPurge()) return;
    // Syncs the headers first: labels cannot be derived again without the payloads.
    await pipeline().applier.clearLog();
    maintenance.markPurged(purgeGeneration);
  }

  /** Resolves with false if expiry is due, but there is no cutoff. */
  async function expire(signal: AbortSignal): Promise<boolean> {
    if (state.isExpiryPaused || !maintenance.isExpiryDue(now() - SKEW_MS)) return true;
    const cutoff = await node.expiryCutoff(signal);
    if (cutoff === 0) return false;
    await maintenance.expire(cutoff, AbortSignal.timeout(EXPIRE_MS));
    return true;
  }

  async function run(duty: Duty, signal: AbortSignal): Promise<void> {
    try {
      // First, because they need no quorum.
      await despiteDamage([purgeSegments, purgeLog], (purge) => purge(signal, duty));
      if (signal.aborted) return;
      const hasExpired = await expire(signal);
      metrics.purgeFailing.set(hasExpired ? 0 : 1);
      if (hasExpired) duty.succeed();
      else if (health.status().isStateUsable) duty.fail(noCutoff());
      else duty.wait();
    } catch (error) {
      duty.fail(error);
      metrics.purgeFailing.set(1);
      if (!signal.aborted)
        logThrottled(logger, 'error', 'cannot purge payloads; retrying', health.reportReadError(error));
      await checkWritableAfter(error, context);
      await sleep(RETRY_MS, signal);
    }
  }

  return {
    routes: [lease.route],
    start() {
      const duty = duties.start('purge');
      return { close: repeat(POLL_MS, (signal) => run(duty, signal)) };
    },
  };
}
