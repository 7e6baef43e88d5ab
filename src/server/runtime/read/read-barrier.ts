// Makes requests wait until this node has applied everything that the cluster has acknowledged.
//
// One read index is in flight at a time, so the load on the leader does not grow with the number
// of requests. A request joins the next one, because the current one may predate an append.
import { withTimeout } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type ReadBarrier } from '../../http-toolkit/auth.ts';
import { type Node } from '../node.ts';
import { noLeader } from '../readiness.ts';

/** Longer than an election. */
const TIMEOUT_MS = 3_000;
/** Two readiness probes, each of which counts as contact. */
const RECENT_MS = 2_000;

export function createReadBarrier(node: Node): ReadBarrier {
  const { reader, cluster } = node;
  let inFlight: Promise<unknown> = Promise.resolve();
  let next: Promise<void> | undefined;

  async function linearize(): Promise<void> {
    if (isOnlyCopy(node) && !node.health.status().isReady) return;
    // During an outage, clients should fail over without waiting for the timeout.
    if (cluster.status().routeId === undefined && reader.stalenessMs() > TIMEOUT_MS) throw noLeader();
    await withTimeout(TIMEOUT_MS, undefined, reader.linearize);
  }

  function start(): Promise<void> {
    next = undefined;
    const round = linearize().catch(rethrowWithHint);
    inFlight = round.catch(() => undefined);
    return round;
  }

  const current = (): Promise<void> => (next ??= inFlight.then(start));
  return {
    current,
    async recent(version = -1) {
      if (version > (reader.version ?? -1) || reader.stalenessMs() > RECENT_MS) await current();
    },
  };
}

/** True if no other node can acknowledge a change, so local state is current even after a fault. */
function isOnlyCopy({ isReadOnly, isCatchingUp, cluster }: Node): boolean {
  return isReadOnly === true || (cluster.isStandalone() && !isCatchingUp?.());
}

function rethrowWithHint(cause: unknown): never {
  if (!(cause instanceof QedError) || cause.kind !== 'unavailable') throw cause;
  throw new QedError(cause.code, `cannot read the current state: ${cause.message}`, {
    cause,
    hint:
      'Use another node, or run qed status. For public proofs or with a local key, you can accept ' +
      'outdated results with --stale, the stale option of the SDK, or ?stale=true.',
  });
}
