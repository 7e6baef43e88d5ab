// Delays bulk appends while the columns of any member are behind, so that its searches do not time
// out. It delays a request before it is proposed, never a record, and never rejects one.
import { pollUntil } from '../../base/sleep.ts';
import { call, route, type PeerRoute } from '../../consensus/peers/peer-call.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { type NodeContext } from '../node.ts';
import { PEER_API } from '../peer-api.ts';
import { isBulk } from '../write/request-queue.ts';

/** However far behind the columns are, the waiting requests together proceed at about this rate. */
const EVENTS_PER_SECOND_MIN = 2_000;
/** Half of the shortest default timeout of an SDK call. */
const WAIT_MS_MAX = 5_000;
const POLL_MS = 50;

export interface Backpressure {
  /** Resolves when a request of so many events may be proposed. Undefined if it may be now. */
  readonly wait: (events: number) => Promise<void> | undefined;
  readonly routes: readonly PeerRoute[];
}

export function createBackpressure({ identity, state, engine, metrics }: NodeContext): Backpressure {
  /** The last response of each peer, by node id. `askAt` is infinite while a call is in flight. */
  const reports = new Map<string, { readonly isBehind: boolean; readonly askAt: number }>();
  let waiting = 0;

  const isNodeBehind = () => identity.keepsEvents && state.columns.builder.pressure().isBehind;

  /** Returns the last response, and asks for the next: no append waits for a round trip. */
  function isPeerBehind(peer: Peer): boolean {
    const { isBehind = false, askAt = 0 } = reports.get(peer.nodeId) ?? {};
    if (performance.now() < askAt) return isBehind;
    reports.set(peer.nodeId, { isBehind, askAt: Infinity });
    void call(peer, PEER_API.columnsBehind, {})
      .catch(() => false)
      .then((flag) =>
        reports.set(peer.nodeId, { isBehind: flag === true, askAt: performance.now() + POLL_MS }),
      );
    return isBehind;
  }

  function isAnyBehind(): boolean {
    const peers = state.clusterVersion >= PEER_API.columnsBehind.since ? engine.peers() : [];
    return peers.map(isPeerBehind).includes(true) || isNodeBehind();
  }

  async function delay(events: number): Promise<void> {
    const start = performance.now();
    waiting += 1;
    // Each has an equal share of the rate, so a short request waits little beside an import.
    const ms = Math.min(WAIT_MS_MAX, (1_000 * events * waiting) / EVENTS_PER_SECOND_MIN);
    await pollUntil(() => !isAnyBehind(), ms, Math.min(ms, POLL_MS));
    waiting -= 1;
    metrics.columnWaitSeconds.inc((performance.now() - start) / 1_000);
  }

  return {
    wait: (events) => (isBulk(events) && isAnyBehind() ? delay(events) : undefined),
    routes: [route(PEER_API.columnsBehind, isNodeBehind)],
  };
}
