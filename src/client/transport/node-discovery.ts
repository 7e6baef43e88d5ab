// Discovers cluster members in the background through /info/shards. Discovery starts with the
// second request, because one-shot clients do not need it.
import { type KnownNode, type NodePool } from './node-pool.ts';

/**
 * Refreshes the list of nodes if that is due. `soon` means that something failed, so the list may
 * be out of date.
 */
export type Discover = (when: 'when old' | 'soon') => void;

/** The answer of a proxy that hides the members, such as the public address of a log. */
export const HIDDEN = Symbol('hidden');

/** Resolves with the JSON response, `HIDDEN`, or undefined on failure. */
type FetchJson = (node: KnownNode, path: string, timeoutMs: number) => Promise<unknown>;

const RETRY_INTERVAL_MS = 500;
const REFRESH_INTERVAL_MS = 60_000;
const TIMEOUT_MS = 2_000;
/** Maximum nodes to ask. One response is enough, but some nodes may be down or partitioned. */
const PROBES_MAX = 3;
const SHARDS = '/info/shards';

export function createDiscovery(nodes: NodePool, fetchJson: FetchJson, now: () => number): Discover {
  let requests = 0;
  let isInFlight = false;
  let lastRunAt = -Infinity;
  /**
   * The interval starts short, and grows until a node responds: a client without the list cannot
   * survive the failure of its only node.
   */
  let refreshMs = RETRY_INTERVAL_MS;

  const hiding = new Set<string>();

  async function probe(node: KnownNode): Promise<void> {
    const shards = await fetchJson(node, SHARDS, TIMEOUT_MS);
    if (shards === HIDDEN) return void hiding.add(node.url);
    if (shards !== undefined) refreshMs = REFRESH_INTERVAL_MS;
    nodes.update(node, shards);
  }

  return (when) => {
    if (when === 'when old') requests += 1;
    const isDue = now() - lastRunAt >= (when === 'soon' ? RETRY_INTERVAL_MS : refreshMs);
    if (isInFlight || !isDue || (when === 'when old' && requests === 1)) return;
    isInFlight = true;
    lastRunAt = now();
    refreshMs = Math.min(2 * refreshMs, REFRESH_INTERVAL_MS);
    // A URL with a path points to a proxy, which does its own routing.
    const candidates = nodes
      .round('write')
      .filter(({ url }) => new URL(url).pathname === '/' && !hiding.has(url));
    const probes = candidates.slice(0, PROBES_MAX).map(probe);
    void Promise.allSettled(probes).then(() => (isInFlight = false));
  };
}
