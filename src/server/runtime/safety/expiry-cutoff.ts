// The only permission to delete expired payloads: a cutoff time that the leader proposes from its
// guarded, peer-checked clock. A node that has applied it has applied every earlier hold.
//
// Files fall due at different times on each node and in each archive, so the leader proposes on
// request. A cutoff is therefore never stored, and catch-up need not transfer it.
import { QedError } from '../../../core/base/errors.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { encodeCutoff } from '../../state/record.ts';
import { type Node, type NodeContext, type Service } from '../node.ts';
import { call, route } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

type Context = Pick<NodeContext, 'engine' | 'state' | 'health' | 'clock' | 'checkClock'>;

/** Requests within this time share one proposal. */
const REUSE_MS = 1_000;
const TIMEOUT_MS = 5_000;
const POLL_MS = 10;

/** The error of an expiry that is due, but gets no cutoff. */
export function noCutoff(): QedError {
  return new QedError('no-leader', 'expiry needs a quorum and a confirmed clock', {
    hint: 'Solve the problem with the leader or the clock that qed status shows. Expiry then continues.',
  });
}

export function createExpiryCutoff(context: Context): Service & { readonly request: Node['expiryCutoff'] } {
  const { engine, state, health, clock, checkClock } = context;
  let proposed = { cutoff: 0, at: -Infinity };

  async function propose(): Promise<number> {
    const time = clock.expiryTime();
    const { isLeader, routeId } = engine.status();
    // A restored etcd, which may have lost a hold, gives no route until a majority has checked it.
    if (time === undefined || !isLeader || routeId === undefined) return 0;
    await checkClock(time);
    const cutoff = time - SKEW_MS;
    if (performance.now() - proposed.at > REUSE_MS || Math.abs(cutoff - proposed.cutoff) > REUSE_MS) {
      if (!engine.submit(encodeCutoff(cutoff))) return 0;
      proposed = { cutoff, at: performance.now() };
    }
    return proposed.cutoff;
  }

  async function askLeader(signal: AbortSignal | undefined): Promise<number> {
    const leader = engine.peers().find(({ nodeId }) => nodeId === engine.leader()?.nodeId);
    if (!leader) return propose();
    return (await call(leader, PEER_API.expiryCutoff, {}, { signal })) ?? 0;
  }

  async function request(signal?: AbortSignal): Promise<number> {
    const time = clock.expiryTime();
    if (time === undefined || !health.status().isStateUsable) return 0;
    const previous = state.expiryCutoff;
    const cutoff = await askLeader(signal).catch((error: unknown) => {
      if (error instanceof QedError && error.kind === 'unavailable') return 0;
      throw error;
    });
    for (let waited = 0; cutoff > 0 && waited < TIMEOUT_MS && !signal?.aborted; waited += POLL_MS) {
      const applied = state.expiryCutoff;
      // The local clock must agree, so that a faulty leader cannot empty the other nodes.
      if (applied === cutoff || (applied > cutoff && applied !== previous))
        return Math.min(cutoff, time - SKEW_MS);
      await sleep(POLL_MS, signal);
    }
    return 0;
  }

  return { request, routes: [route(PEER_API.expiryCutoff, propose)] };
}
