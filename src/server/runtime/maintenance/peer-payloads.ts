// Fetches a range of payloads from the other nodes.
import { type ClusterEngine } from '../../consensus/cluster-engine.ts';
import { type PayloadPage } from '../catch-up/catch-up-protocol.ts';
import { call } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

/** The rows are unverified, and cover the versions from `from` up to the page's `next`. */
export type PeerPayloads = (from: number, to: number) => Promise<PayloadPage>;

const LIMITS = { timeoutMs: 3_000, isFrequent: false } as const;
/** A hung peer is skipped for this long. */
const BACKOFF_MS = 30_000;

export function createPeerPayloads(
  engine: Pick<ClusterEngine, 'peers'>,
  now = () => performance.now(),
): PeerPayloads {
  const skipUntil = new Map<string, number>();
  return async (from, to) => {
    const started = now();
    for (const [nodeId, until] of skipUntil) if (until <= started) skipUntil.delete(nodeId);
    const requests = engine
      .peers()
      .filter(({ nodeId }) => !skipUntil.has(nodeId))
      .map((peer) =>
        call(peer, PEER_API.payloads, { from, to }, LIMITS).catch(() => {
          // A fast failure, as from a peer that lags, is cheap to repeat.
          if (now() - started >= LIMITS.timeoutMs / 2) skipUntil.set(peer.nodeId, now() + BACKOFF_MS);
          return undefined;
        }),
      );
    const pages = (await Promise.all(requests)).flatMap((page) => (page && page.next > from ? [page] : []));
    return { next: Math.min(to, ...pages.map(({ next }) => next)), rows: pages.flatMap(({ rows }) => rows) };
  };
}
