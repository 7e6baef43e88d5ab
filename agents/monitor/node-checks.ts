// Polls each node for reachability, its key and its latest snapshot, and detects lag and rollback.
// Also discovers the other cluster members.
//
// A node may lag because it is a follower or has just started, and may shrink if it was rebuilt
// from its peers. One outdated node therefore raises `stale` for that node. If all reachable nodes
// are below the signed size, the alert is for the log, which was rolled back or withholds entries.
// Neither is tampering: an old snapshot is authentic. Appending different events to it would
// produce conflicting heads.
import { z } from 'zod';
import { checkSignedSnapshot } from '../../src/protocol/proofs/verify.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { formatVkey } from '../../src/crypto/vkey.ts';
import { QedError } from '../../src/base/errors.ts';
import { dialable } from '../../src/client/transport/node-pool.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { createLogClient, classifyFailure, type LogClient } from '../runtime/log/log-client.ts';
import { createSnapshotSource, type SnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type SizeWatermarks } from './size-watermarks.ts';

/** Only the fields that are needed. */
const shardsResponse = z.object({
  uriScheme: z.enum(['http', 'https']),
  shards: z.record(z.string(), z.object({ httpAddr: z.string().max(300) })),
});

export interface NodesOptions extends Omit<WatchContext, 'raise'> {
  /** Configured nodes, which must respond. Discovered nodes must after their first response. */
  readonly named: readonly string[];
  /** Its URLs are the nodes to watch. Other nodes that are found are added to it. */
  readonly source: Pick<SnapshotSource, 'urls' | 'apiKey' | 'addClusterUrls'>;
  readonly transport: Transport;
  readonly watermarks: SizeWatermarks;
  readonly maxLagMs: number;
  readonly maxOutageMs: number;
  readonly readiness: Readiness;
  /** How long a successful poll counts towards readiness. */
  readonly pollMaxAgeMs: number;
  /** Called with each signed snapshot. Resolves once it is checked. */
  readonly onSigned: (signed: SignedSnapshot, url: string) => Promise<void>;
  readonly jitter: () => number;
}

export interface WatchedNode {
  readonly url: string;
  readonly client: LogClient;
  /** The current log size, or undefined while the node is unreachable. */
  size: number | undefined;
  /** The largest size reported, or undefined before the first response. */
  sizeMax: number | undefined;
  /** True if the node advertises a gossip address. */
  gossips: boolean;
}

export interface Nodes {
  /** Reachable nodes come first. */
  readonly list: () => readonly WatchedNode[];
  /** Polls every node once. */
  readonly poll: () => Promise<void>;
}

interface Watched extends WatchedNode {
  readonly source: SnapshotSource;
}

export function watchNodes(options: NodesOptions): Nodes {
  const { log, source, conditions, primitives, watermarks, maxLagMs, maxOutageMs } = options;
  const nodes = new Map<string, Watched>();
  const checks = new Map(
    [...new Set(options.named)].map((url) => [
      url,
      options.readiness.declare(`node ${url}`, options.pollMaxAgeMs),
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

  async function pollNode(node: Watched): Promise<QedError | undefined> {
    const { url } = node;
    try {
      await learnFrom(node);
      const signed = await node.client.latest();
      if (signed) checkSignedSnapshot(signed, { log }, primitives);
      conditions.set('inconsistent', `node ${url}`, undefined, 0);
      node.size = (signed?.snapshot.version ?? -1) + 1;
      node.sizeMax = Math.max(node.sizeMax ?? 0, node.size);
      if (signed === undefined) return undefined;
      await options.onSigned(signed, url);
      checks.get(url)?.pass();
      return undefined;
    } catch (error) {
      const failure = classifyFailure(error);
      if (!(error instanceof QedError)) throw error;
      if (failure === 'silent') {
        node.size = undefined;
        return error;
      }
      const message = `the latest snapshot from ${url} is not signed by ${log.name}: ${error.message}`;
      conditions.set('inconsistent', `node ${url}`, { message, code: error.code }, 0);
      return undefined;
    }
  }

  /** Fetches the node's key and peers. Either may be unavailable. */
  async function learnFrom(node: Watched): Promise<void> {
    const [info] = await node.source.infos();
    if (info === undefined) return;
    node.gossips = info.gossipAddr !== undefined;
    const { vkey = '' } = info;
    const isOther = info.vkey !== undefined && vkey !== formatVkey(log);
    const message = `${node.url} reports the vkey ${vkey}, expected ${formatVkey(log)}`;
    conditions.set('inconsistent', `vkey of ${node.url}`, isOther ? { message } : undefined);
    if (isOther) return;
    source.addClusterUrls(await shardsOf(node, options.now));
    addNewNodes();
  }

  function watchOutage(failures: ReadonlyMap<string, QedError>): void {
    const areAllGone = failures.size === nodes.size;
    for (const { url, sizeMax } of nodes.values()) {
      const mustRespond = !areAllGone && (sizeMax !== undefined || options.named.includes(url));
      const error = mustRespond ? failures.get(url) : undefined;
      const message = `${url} is unavailable: ${error?.message ?? ''}`;
      conditions.set('outage', `node ${url}`, error && { message, code: error.code }, maxOutageMs);
    }
    const [error] = failures.values();
    const who = nodes.size === 0 ? 'no node of the log is known' : 'all nodes of the log are unavailable';
    const wrong = {
      message: `${who}, so nothing can be verified: ${error?.message ?? ''}`,
      code: error?.code,
    };
    conditions.set('outage', 'log', areAllGone ? wrong : undefined, maxOutageMs);
  }

  function watchSizes(): void {
    const expected = watermarks.sizeBefore(maxLagMs);
    const reported = [...nodes.values()].flatMap(({ size }) => (size === undefined ? [] : [size]));
    if (reported.length === 0) return;
    const reportedMax = Math.max(...reported);
    const isRolledBack = reportedMax < expected;
    const message = `all reachable nodes report at most ${reportedMax} events, but ${log.name} has signed ${expected}`;
    conditions.set('stale', 'log', isRolledBack ? { message, code: 'head-rollback' } : undefined, 0);
    for (const node of nodes.values()) watchSize(node, isRolledBack ? 0 : expected);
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
    const behind = `${url} is behind: at ${size} events, expected at least ${expected} (${watermarks.describe(expected - size)})`;
    conditions.set('lag', `node ${url}`, !isBack && size < expected ? { message: behind } : undefined, 0);
  }

  return {
    list: () => [...nodes.values()].sort((a, b) => (b.size ?? -1) - (a.size ?? -1)),
    async poll() {
      addNewNodes();
      const failures = new Map<string, QedError>();
      await Promise.all(
        [...nodes.values()].map(async (node) => {
          const error = await pollNode(node);
          if (error) failures.set(node.url, error);
        }),
      );
      watchOutage(failures);
      watchSizes();
    },
  };
}

const SHARDS_MS = 3_000;

/** The cluster URLs that a node advertises. A port-only address uses that node's host. */
async function shardsOf({ url, source }: Watched, now: () => number): Promise<readonly string[]> {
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
