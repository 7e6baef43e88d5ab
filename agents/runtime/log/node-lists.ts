// Finds the members of the cluster, and reads the list of published snapshots of each one.
//
// The lists differ after a failover: the last publications of a leader that has crashed are in no
// other node's list. A request with failover would reach only one of the lists.
import { z } from 'zod';
import { dialable } from '../../../src/client/transport/node-pool.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';
import { createSnapshotSource, type SnapshotSource } from './snapshot-source.ts';

/** The published snapshots of one node. Responses are not verified. */
export interface NodeList extends Pick<SnapshotSource, 'published'> {
  readonly url: string;
}

/** Returns a list for each known node, whether or not the node responds. Never rejects. */
export type NodeLists = () => Promise<readonly NodeList[]>;

/** What a node says about the cluster. None of it is signed. */
export interface Members {
  readonly nodeId: string;
  /** The URL under which the node lists itself. */
  readonly ownUrl: string | undefined;
  readonly urls: readonly string[];
}

export interface DiscoveryOptions {
  /** The nodes to ask for the members. Its API key is sent to those members too. */
  readonly source: Pick<SnapshotSource, 'urls' | 'apiKey'>;
  readonly transport: Transport;
  readonly now: () => number;
}

/** Only the fields that are needed. */
const shardsResponse = z.object({
  nodeId: z.string(),
  uriScheme: z.enum(['http', 'https']),
  shards: z.record(z.string(), z.object({ httpAddr: z.string().max(300) })),
});

const SHARDS_MS = 3_000;
const NODES_MAX = 32;

/** Returns undefined if the node does not respond. A port-only address uses that node's host. */
export async function fetchMembers(
  url: string,
  node: Pick<SnapshotSource, 'caller'>,
  now: () => number,
): Promise<Members | undefined> {
  try {
    const json = await node.caller()?.callJson({ method: 'GET', path: '/info/shards' }, now() + SHARDS_MS);
    const { nodeId, uriScheme, shards } = shardsResponse.parse(json);
    const { hostname } = new URL(url);
    const urlOf = ({ httpAddr }: { readonly httpAddr: string }): string | undefined =>
      dialable(url, uriScheme, httpAddr.startsWith(':') ? `${hostname}${httpAddr}` : httpAddr);
    const own = Object.entries(shards).find(([id]) => id === nodeId)?.[1];
    return {
      nodeId,
      ownUrl: own && urlOf(own),
      urls: Object.values(shards).flatMap((one) => urlOf(one) ?? []),
    };
  } catch {
    return undefined;
  }
}

/** The lists of the given nodes, and of the members that those nodes have last named. */
export function discoverNodeLists({ source, transport, now }: DiscoveryOptions): NodeLists {
  /** A node's source lasts, because it remembers when that node was overloaded. */
  let sources = new Map<string, SnapshotSource>();
  let members: readonly string[] = [];
  const sourceOf = (url: string): SnapshotSource =>
    sources.get(url) ?? createSnapshotSource({ urls: [url], apiKey: source.apiKey, transport, now });

  return async () => {
    const answers = await Promise.all(source.urls.map((url) => fetchMembers(url, sourceOf(url), now)));
    if (answers.some(Boolean)) members = answers.flatMap((answer) => answer?.urls ?? []);
    const urls = [...new Set([...source.urls, ...members])].slice(0, NODES_MAX);
    sources = new Map(urls.map((url) => [url, sourceOf(url)]));
    return [...sources].map(([url, { published }]) => ({ url, published }));
  };
}
