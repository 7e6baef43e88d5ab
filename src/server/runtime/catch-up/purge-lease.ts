// A catch-up ends only if the replicated log still has the records after it, but every erasure
// or expiry purges that log. So a node that is catching up renews a lease on all peers, which defer
// their purges. The deferral is bounded, so that no node can prevent the removal of a payload.
import { stopAll, repeat } from '../../../core/base/sleep.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { call, route } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

const RENEW_MS = 1_000;
/** Outlasts the last renewal, so that the node can resume replication. */
export const LEASE_MS = 3_000;
export const DEFERRAL_MS_MAX = 60_000;

/** `now` must be monotonic. */
export function createPurgeLease(now: () => number) {
  let renewedAt = -Infinity;
  let dueSince: number | undefined;
  return {
    route: route(PEER_API.purgeLease, () => {
      renewedAt = now();
      return null;
    }),
    /** Poll this while a purge is due, and purge when it returns false. */
    defersPurge: (): boolean => {
      dueSince ??= now();
      if (now() - renewedAt < LEASE_MS && now() - dueSince < DEFERRAL_MS_MAX) return true;
      dueSince = undefined;
      return false;
    },
  };
}

/** Renews the lease until the returned function is called. Unreachable peers are ignored. */
export function holdPurgeLease(peers: readonly Peer[]): () => Promise<void> {
  const stops = peers.map((peer) =>
    repeat(RENEW_MS, async (signal) => {
      await call(peer, PEER_API.purgeLease, {}, { signal }).catch(() => undefined);
    }),
  );
  return () => stopAll(stops);
}
