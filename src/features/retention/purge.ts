// Deletes erased and expired payloads in the background: first from the segments, then from the
// replicated log. Resumes after a crash.
import { withTimeout } from '../../base/clock.ts';
import { repeat, sleep } from '../../base/sleep.ts';
import { type Node, type NodeContext, type Service } from '../../node/node.ts';
import { SKEW_MS } from '../../protocol/limits.ts';
import { createPurgeLease } from '../../node/catch-up/purge-lease.ts';
import { confirmCurrent } from '../../node/safety/confirm-current.ts';

const POLL_MS = 250;
const RETRY_MS = 10_000;
const LINEARIZE_MS = 5_000;
/** How long a node deletes before it confirms again that it has missed no hold. */
const EXPIRE_MS = 1_000;

export function purgeService(node: Node, context: NodeContext): Service {
  const { state, pipeline, now, health, checkClock, metrics, onEvent } = context;
  const { payloads } = state;
  const lease = createPurgeLease(() => performance.now());

  async function purge(): Promise<void> {
    if (!payloads.needsPurge) return;
    await payloads.removeErased();
    const { purgeGeneration } = payloads;
    if (purgeGeneration === undefined || lease.defersPurge()) return;
    // Syncs the headers first: labels cannot be derived again without the payloads.
    await pipeline().applier.clearLog();
    payloads.markPurged(purgeGeneration);
  }

  /** Resolves with false if expiry is due, but the state of the node does not allow it. */
  async function expire(signal: AbortSignal): Promise<boolean> {
    const before = now() - SKEW_MS;
    if (!payloads.isExpiryDue(before)) return true;
    if (!health.status().isStateUsable) return false;
    await checkClock(before + SKEW_MS);
    // A lagging node may not have applied a hold yet.
    await withTimeout(LINEARIZE_MS, signal, (stop) => confirmCurrent(node, stop));
    await payloads.expire(before, AbortSignal.timeout(EXPIRE_MS));
    return true;
  }

  async function run(signal: AbortSignal): Promise<void> {
    try {
      // First, because it needs no quorum.
      await purge();
      metrics.purgeFailing.set((await expire(signal)) ? 0 : 1);
    } catch (error) {
      metrics.purgeFailing.set(1);
      if (!signal.aborted) onEvent({ kind: 'purge-failed', error });
      await sleep(RETRY_MS, signal);
    }
  }

  return { handle: lease.handle, start: () => ({ close: repeat(POLL_MS, run) }) };
}
