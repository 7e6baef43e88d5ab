// Discovers the members of the cluster, and reports each one that is down, behind or rolled back.
// A node may shrink because it was rebuilt from its peers. The follower reports what affects all.
//
// Member lists are unsigned, so they decide only who must respond, never whose heads are checked.
// A discovered address is retired once it fails and no working node lists it. It is still probed,
// and watched again if it returns. Configured addresses are never retired.
import { z } from 'zod';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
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
  /**
   * The source whose URLs are the nodes to watch. Cluster members are added to it and removed from
   * it.
   */
  readonly source: Pick<SnapshotSource, 'urls' | 'apiKey' | 'addClusterUrls' | 'removeUrl'>;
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
  /** The URLs of the members that it last listed, or undefined if it never has. */
  members: readonly string[] | undefined;
}

/** The most retired addresses that are probed. The oldest is forgotten first. */
const RETIRED_MAX = 64;
/** No retired address returns while this many nodes are watched. */
const WATCHED_MAX = 128;

export function watchNodes(options: NodesOptions) {
  const { log, source, conditions, maxOutageMs } = options;
  const nodes = new Map<string, WatchedNode>();
  const checks = new Map(
    [...new Set(options.named)].map((url) => [
      url,
      options.readiness.declare(`node ${url}`, pollMaxAgeMs(options)),
    ]),
  );

  /** The retired nodes that have ever responded, oldest first. */
  const retired = new Map<string, WatchedNode>();
  let probedAt = -Infinity;

  function add(url: string): void {
    if (!nodes.has(url)) nodes.set(url, retired.get(url) ?? createNode(url, options));
    retired.delete(url);
  }

  function retire(node: WatchedNode): void {
    const { url } = node;
    nodes.delete(url);
    source.removeUrl(url);
    if (node.sizeMax !== undefined) retired.set(url, node);
    if (retired.size > RETIRED_MAX) retired.delete(retired.keys().next().value!);
    for (const kind of ['outage', 'stale', 'lag', 'inconsistent'] as const)
      for (const subject of [`node ${url}`, `vkey of ${url}`]) conditions.set(kind, subject);
  }

  function retireDeparted(polled: Poll['nodes']): void {
    const listed = polled.flatMap(({ url, error }) => (error ? [] : (nodes.get(url)!.members ?? [])));
    // Without any list, a departure cannot be told from an outage.
    if (listed.length === 0) return;
    for (const { url, error } of polled)
      if (error && !checks.has(url) && !listed.includes(url)) retire(nodes.get(url)!);
  }

  async function probeRetired(): Promise<void> {
    if (options.now() - probedAt < maxOutageMs) return;
    probedAt = options.now();
    await Promise.all(
      [...retired.keys()].map(async (url) => {
        if ((await servesLog(url, options)) && nodes.size < WATCHED_MAX) add(url);
      }),
    );
  }

  /** Fetches the node's key and peers. Either may be unavailable. */
  async function learnFrom(node: WatchedNode): Promise<void> {
    const [info] = await node.source.infos();
    if (info === undefined) return;
    node.gossips = info.gossipAddr !== undefined;
    if (info.vkey !== undefined && !watchVkey(conditions, node.url, info.vkey, log)) return;
    node.members = (await shardsOf(node, options.now)) ?? node.members;
    source.addClusterUrls(node.members ?? []);
    source.urls.forEach(add);
  }

  function watch({ nodes: polled, expected }: Poll): void {
    const isLogUp = polled.some(({ error }) => !error);
    const isRolledBack = (polled[0]?.head?.size ?? 0) < expected;
    retireDeparted(polled);
    for (const { url, head, error } of polled) {
      const node = nodes.get(url);
      if (!node) continue;
      node.size = error ? undefined : (head?.size ?? 0);
      if (node.size !== undefined) node.sizeMax = Math.max(node.sizeMax ?? 0, node.size);
      if (head || (!error && expected === 0)) checks.get(url)?.pass();
      const mustRespond = isLogUp && (node.sizeMax !== undefined || checks.has(url));
      const failure = error && { message: `${url} is unavailable: ${error.message}`, code: error.code };
      conditions.set('outage', `node ${url}`, mustRespond ? failure : undefined, maxOutageMs);
      watchSize(node, isRolledBack ? 0 : expected, options);
    }
  }

  return {
    /** Reachable nodes come first. */
    list: () => [...nodes.values()].sort((a, b) => (b.size ?? -1) - (a.size ?? -1)),
    discover: async () => {
      source.urls.forEach(add);
      await Promise.all([...nodes.values()].map(learnFrom));
      return [...nodes.values()];
    },
    watch,
    /** Must be called regularly, apart from the polls, which a dead address would delay. */
    probeRetired,
  };
}

function createNode(url: string, options: NodesOptions): WatchedNode {
  const source = createSnapshotSource({ ...options, apiKey: options.source.apiKey, urls: [url] });
  const client = createLogClient(source, options.now);
  return { url, source, client, size: undefined, sizeMax: undefined, gossips: false, members: undefined };
}

/** Sends no API key, because the address may have a new owner. */
async function servesLog(url: string, { log, transport, now }: NodesOptions): Promise<boolean> {
  const [info] = await createSnapshotSource({ urls: [url], transport, now }).infos();
  return info?.vkey === formatVkey(log);
}

function watchSize(
  { url, size, sizeMax }: WatchedNode,
  expected: number,
  { conditions, maxLagMs }: NodesOptions,
): void {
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

const SHARDS_MS = 3_000;

/** The cluster URLs that a node advertises. A port-only address uses that node's host. */
async function shardsOf(
  { url, source }: WatchedNode,
  now: () => number,
): Promise<readonly string[] | undefined> {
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
    return undefined;
  }
}
