// Discovers the members of the cluster, and reports each one that is down, behind or rolled back.
// A node may shrink because it was rebuilt from its peers. The follower reports what affects all.
//
// Member lists are unsigned, so they decide only who must respond, never whose heads are checked.
// A discovered address is retired once it fails and no working node lists it. It is still probed,
// and watched again if it returns. Configured addresses are never retired.
//
// A node that is configured by name is also discovered at its advertised address. Both addresses
// are checked, but a problem that they share is reported once, for the configured one.
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { createLogClient } from '../runtime/log/log-client.ts';
import { fetchMembers, type Members } from '../runtime/log/node-lists.ts';
import { createSnapshotSource, type SnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type AlertKind } from '../runtime/alerts/alerts.ts';
import { type Failure } from '../runtime/alerts/conditions.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { pollMaxAgeMs, type FollowTiming, type LogNode, type Poll } from '../runtime/log/follower.ts';
import { watchVkey } from '../runtime/log/resolve-trust.ts';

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
  /** The members that the node last listed, or undefined if it never has. */
  members: Members | undefined;
  /** True once several nodes have answered at this address, as they do behind a proxy. */
  isShared: boolean;
}

/** Sets or clears a condition of one node. */
type Report = (kind: AlertKind, failure: Failure | undefined, afterMs: number) => void;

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
    const listed = polled.flatMap(({ url, error }) => (error ? [] : (nodes.get(url)!.members?.urls ?? [])));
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
    const before = node.members;
    node.members = (await fetchMembers(node.url, node.source, options.now)) ?? before;
    node.isShared ||= before !== undefined && before.nodeId !== node.members?.nodeId;
    source.addClusterUrls(node.members?.urls ?? []);
    source.urls.forEach(add);
  }

  function watch({ nodes: polled, expected }: Poll): void {
    const isLogUp = polled.some(({ error }) => !error);
    const isRolledBack = (polled[0]?.head?.size ?? 0) < expected;
    retireDeparted(polled);
    const reported = new Set<string>();
    // The configured addresses come first.
    for (const node of nodes.values()) {
      const result = polled.find((one) => one.url === node.url);
      if (!result) continue;
      const { url, head, error } = result;
      const report: Report = (kind, failure, afterMs) => {
        const problem = `${kind} ${addressOf(node)}`;
        conditions.set(kind, `node ${url}`, reported.has(problem) ? undefined : failure, afterMs);
        if (failure) reported.add(problem);
      };
      node.size = error ? undefined : (head?.size ?? 0);
      if (node.size !== undefined) node.sizeMax = Math.max(node.sizeMax ?? 0, node.size);
      if (head || (!error && expected === 0)) checks.get(url)?.pass();
      const mustRespond = isLogUp && (node.sizeMax !== undefined || checks.has(url));
      const failure = error && { message: `${url} is unavailable: ${error.message}`, code: error.code };
      report('outage', mustRespond ? failure : undefined, maxOutageMs);
      watchSize(node, isRolledBack ? 0 : expected, options.maxLagMs, report);
    }
  }

  return {
    /** Every watched address. */
    all: () => [...nodes.values()],
    /** Each node once. Reachable nodes come first. */
    list: () =>
      [...nodes.values()]
        .filter((node, at, all) => all.findIndex((one) => addressOf(one) === addressOf(node)) === at)
        .sort((a, b) => (b.size ?? -1) - (a.size ?? -1)),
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
  return {
    url,
    source,
    client,
    size: undefined,
    sizeMax: undefined,
    gossips: false,
    members: undefined,
    isShared: false,
  };
}

/** The URL under which the cluster lists the node that answers at a watched address. */
function addressOf({ url, members, isShared }: WatchedNode): string {
  return (isShared ? undefined : members?.ownUrl) ?? url;
}

/** Sends no API key, because the address may have a new owner. */
async function servesLog(url: string, { log, transport, now }: NodesOptions): Promise<boolean> {
  const [info] = await createSnapshotSource({ urls: [url], transport, now }).infos();
  return info?.vkey === formatVkey(log);
}

function watchSize(
  { url, size, sizeMax }: WatchedNode,
  expected: number,
  maxLagMs: number,
  report: Report,
): void {
  if (size === undefined || sizeMax === undefined) return;
  const isBack = size < sizeMax;
  const back = `${url} reports ${size} events, down from ${sizeMax}; it was rebuilt from its peers or rolled back to an older copy`;
  report('stale', isBack ? { message: back, code: 'head-rollback' } : undefined, maxLagMs);
  const behind = `${url} is behind: at ${size} events, expected at least ${expected}`;
  report('lag', !isBack && size < expected ? { message: behind } : undefined, 0);
}
