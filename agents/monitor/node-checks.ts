// Discovers the members of the cluster, and reports each one that is down, behind or rolled back.
// A node may shrink because it was rebuilt from its peers. The follower reports what affects all.
import { z } from 'zod';
import { dialable } from '../../src/client/transport/node-pool.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { createLogClient } from '../runtime/log/log-client.ts';
import { createSnapshotSource, type SnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { pollMaxAgeMs, type FollowTiming, type LogNode, type Poll } from '../runtime/log/follower.ts';
import { watchVkey } from '../runtime/log/resolve-trust.ts';

/** Only the fields that are needed. */
const shardsResponse = z.object({
  uriScheme: z.enum(['http', 'https']),
  shards: z.record(z.string(), z.object({ httpAddr: z.string().max(300) })),
});

export interface NodesOptions extends Omit<WatchContext, 'raise'>, FollowTiming {
  /** Configured nodes, which must respond. Discovered nodes must after their first response. */
  readonly named: readonly string[];
  /** Its URLs are the nodes to watch. Other nodes that are found are added to it. */
  readonly source: Pick<SnapshotSource, 'urls' | 'apiKey' | 'addClusterUrls'>;
  readonly transport: Transport;
  readonly readiness: Readiness;
}

export interface WatchedNode extends LogNode {
  readonly source: SnapshotSource;
  /** The current log size, or undefined while the node is unreachable. */
  size: number | undefined;
  /** The largest size reported, or undefined before the first response. */
  sizeMax: number | undefined;
  /** True if the node advertises a gossip address. */
  gossips: boolean;
}

export function watchNodes(options: NodesOptions) {
  const { log, source, conditions, maxLagMs, maxOutageMs } = options;
  const nodes = new Map<string, WatchedNode>();
  const checks = new Map(
    [...new Set(options.named)].map((url) => [
      url,
      options.readiness.declare(`node ${url}`, pollMaxAgeMs(options)),
    ]),
  );

  function addNewNodes(): void {
    for (const url of source.urls) {
      if (nodes.has(url)) continue;
      const own = createSnapshotSource({ ...options, apiKey: source.apiKey, urls: [url] });
      const client = createLogClient(own, options.now);
      nodes.set(url, {
        url,
        source: own,
        client,
        size: undefined,
        sizeMax: undefined,
        gossips: false,
      });
    }
  }

  /** Fetches the node's key and peers. Either may be unavailable. */
  async function learnFrom(node: WatchedNode): Promise<void> {
    const [info] = await node.source.infos();
    if (info === undefined) return;
    node.gossips = info.gossipAddr !== undefined;
    if (info.vkey !== undefined && !watchVkey(conditions, node.url, info.vkey, log)) return;
    source.addClusterUrls(await shardsOf(node, options.now));
    addNewNodes();
  }

  function watch({ nodes: polled, expected }: Poll): void {
    const isLogUp = polled.some(({ error }) => !error);
    const isRolledBack = (polled[0]?.head?.size ?? 0) < expected;
    for (const { url, head, error } of polled) {
      const node = nodes.get(url)!;
      node.size = error ? undefined : (head?.size ?? 0);
      if (node.size !== undefined) node.sizeMax = Math.max(node.sizeMax ?? 0, node.size);
      if (head || (!error && expected === 0)) checks.get(url)?.pass();
      const mustRespond = isLogUp && (node.sizeMax !== undefined || checks.has(url));
      const failure = error && { message: `${url} is unavailable: ${error.message}`, code: error.code };
      conditions.set('outage', `node ${url}`, mustRespond ? failure : undefined, maxOutageMs);
      watchSize(node, isRolledBack ? 0 : expected);
    }
  }

  function watchSize({ url, size, sizeMax }: WatchedNode, expected: number): void {
    if (size === undefined || sizeMax === undefined) return;
    const isBack = size < sizeMax;
    const back = `${url} reports ${size} events, down from ${sizeMax}; it was rebuilt from its peers or rolled back to an older copy`;
    conditions.set(
      'stale',
      `node ${url}`,
      isBack ? { message: back, code: 'head-rollback' } : undefined,
      maxLagMs,
    );
    const behind = `${url} is behind: at ${size} events, expected at least ${expected}`;
    conditions.set('lag', `node ${url}`, !isBack && size < expected ? { message: behind } : undefined, 0);
  }

  return {
    /** Reachable nodes come first. */
    list: () => [...nodes.values()].sort((a, b) => (b.size ?? -1) - (a.size ?? -1)),
    discover: async () => {
      addNewNodes();
      await Promise.all([...nodes.values()].map(learnFrom));
      return [...nodes.values()];
    },
    watch,
  };
}

const SHARDS_MS = 3_000;

/** The cluster URLs that a node advertises. A port-only address uses that node's host. */
async function shardsOf({ url, source }: WatchedNode, now: () => number): Promise<readonly string[]> {
  try {
    const request = { method: 'GET', path: '/info/shards' } as const;
    const json = await source.caller()?.callJson(request, now() + SHARDS_MS);
    const { uriScheme, shards } = shardsResponse.parse(json);
    const { hostname } = new URL(url);
    return Object.values(shards).flatMap(({ httpAddr }) => {
      const address = httpAddr.startsWith(':') ? `${hostname}${httpAddr}` : httpAddr;
      return dialable(url, uriScheme, address) ?? [];
    });
  } catch {
    return [];
  }
}
