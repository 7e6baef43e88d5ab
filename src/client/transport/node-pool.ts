// Tracks configured and discovered nodes and their recent failures, and orders them for each
// request. Does no I/O.
//
// Discovered addresses are only routing hints, because all proofs are verified. These rules protect
// the API key:
// - A node reached over TLS cannot direct the client to a plaintext address.
// - A remote node cannot direct it to a loopback address.
// - A node gains nothing by advertising a third party, because it already has the key.
//
// Discovery queries only configured nodes and the nodes that they advertise.
import { isLoopbackUrl } from '../../core/base/address.ts';
import { fieldsOf } from '../../core/base/json.ts';
import { backoffMs } from '../../core/base/retry.ts';

/**
 * Read preference: round-robin (`any`), the leader, or the node that responded last
 * (`stay`). The other nodes are fallbacks.
 */
export type ReadFrom = 'any' | 'leader' | 'stay';

export interface KnownNode {
  readonly url: string;
  readonly isConfigured: boolean;
  /** The node's ID. Undefined until it is discovered. */
  nodeId: string | undefined;
  /** The number of failures since the last success. */
  failures: number;
  backoffUntil: number;
}

export interface NodePool {
  readonly count: number;
  /**
   * The nodes to try, in order, excluding those in backoff. If all are in backoff, they are sorted
   * by its expiry.
   */
  readonly round: (kind: 'write' | 'read') => readonly KnownNode[];
  /** Every configured node, with those in backoff last, and then the discovered ones of a round. */
  readonly configuredFirst: () => readonly KnownNode[];
  readonly succeeded: (node: KnownNode) => void;
  /** Excludes the node for `retryAfterMs` if given, otherwise with exponential backoff. */
  readonly failed: (node: KnownNode, retryAfterMs?: number) => void;
  /** Makes the next round begin with another node. */
  readonly rotate: () => void;
  /** Updates the pool from a node's /info/shards response. Ignores a malformed response. */
  readonly update: (source: KnownNode, json: unknown) => void;
}

const BACKOFF = { initialMs: 250, maxMs: 15_000 };
/** Bounds the number of addresses that a malicious node can inject. */
const NODES_MAX = 16;

export function createNodePool(
  endpoints: readonly string[],
  readFrom: ReadFrom,
  now: () => number,
): NodePool {
  let nodes: readonly KnownNode[] = [...new Set(endpoints)].map((url) => newNode(url, true));
  let leaderId: string | undefined;
  let next = 0;

  function preferred(kind: 'write' | 'read'): readonly KnownNode[] {
    const start = next % nodes.length;
    if (kind === 'read' && readFrom === 'any') next = start + 1;
    const rotated = [...nodes.slice(start), ...nodes.slice(0, start)];
    const leads = ({ nodeId }: KnownNode): boolean => nodeId !== undefined && nodeId === leaderId;
    if (kind === 'read' && readFrom !== 'leader') return rotated;
    return [...rotated.filter(leads), ...rotated.filter((node) => !leads(node))];
  }

  function round(kind: 'write' | 'read'): readonly KnownNode[] {
    const all = preferred(kind);
    const healthy = all.filter(({ backoffUntil }) => backoffUntil <= now());
    return healthy.length > 0 ? healthy : [...all].sort((a, b) => a.backoffUntil - b.backoffUntil);
  }

  return {
    get count() {
      return nodes.length;
    },
    round,
    configuredFirst() {
      const usable = round('read');
      const configured = [...usable, ...nodes].filter(({ isConfigured }) => isConfigured);
      return [...new Set([...configured, ...usable])];
    },
    succeeded(node) {
      node.failures = 0;
      node.backoffUntil = 0;
      if (readFrom !== 'any') next = Math.max(nodes.indexOf(node), 0);
    },
    failed(node, retryAfterMs = backoffMs(node.failures, BACKOFF)) {
      node.failures += 1;
      node.backoffUntil = now() + retryAfterMs;
    },
    rotate() {
      next += 1;
    },
    update(source, json) {
      const shards = readShards(json);
      if (shards === undefined) return;
      source.nodeId = shards.nodeId;
      leaderId = shards.leaderId || leaderId;
      // The node has no membership information yet.
      if (shards.addresses.size === 0) return;
      const found = [...shards.addresses].map(([nodeId, address]) => {
        const url = dialable(source.url, shards.scheme, address);
        // A configured URL may be an alias of the same node, and is preferred while it works.
        const isSame = (node: KnownNode): boolean =>
          node.url === url || (node.nodeId === nodeId && node.isConfigured && node.failures === 0);
        const known = nodes.find(isSame);
        if (known) known.nodeId = nodeId;
        return known ?? (url === undefined ? [] : newNode(url, false, nodeId));
      });
      // Discovered nodes are dropped when they leave the cluster. Configured nodes are retained.
      const configured = nodes.filter(({ isConfigured }) => isConfigured);
      nodes = [...new Set([...configured, ...found.flat()])].slice(0, Math.max(NODES_MAX, configured.length));
    },
  };
}

function newNode(url: string, isConfigured: boolean, nodeId?: string): KnownNode {
  return { url, isConfigured, nodeId, failures: 0, backoffUntil: 0 };
}

interface Shards {
  readonly nodeId: string;
  readonly leaderId: string;
  readonly scheme: string;
  /** The HTTP addresses, by node ID. */
  readonly addresses: ReadonlyMap<string, string>;
}

function readShards(json: unknown): Shards | undefined {
  const { nodeId, leaderId, uriScheme, shards } = fieldsOf(json);
  if (typeof nodeId !== 'string' || typeof leaderId !== 'string') return undefined;
  if (uriScheme !== 'http' && uriScheme !== 'https') return undefined;
  const addresses = Object.entries(fieldsOf(shards)).flatMap(([id, shard]) => {
    const { httpAddr } = fieldsOf(shard);
    return typeof httpAddr === 'string' ? [[id, httpAddr] as const] : [];
  });
  return { nodeId, leaderId, scheme: uriScheme, addresses: new Map(addresses.slice(0, NODES_MAX)) };
}

/** The URL for an advertised address, or undefined if it is invalid or unsafe to dial. */
export function dialable(source: string, scheme: string, address: string): string | undefined {
  if (!/^(?:[A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$/.test(address)) return undefined;
  const url = `${source.startsWith('https:') ? 'https' : scheme}://${address}`;
  if (!URL.canParse(url) || (isThisMachine(url) && !isThisMachine(source))) return undefined;
  return url;
}

/** Unspecified and IPv4-mapped addresses as `URL` writes them, and the localhost domain. */
const LOOPBACK_ALIAS = /^(?:0\.0\.0\.0|\[::(?:ffff:(?:0:0|7f\w\w:\w+))?\]|(?:.*\.)?localhost\.?)$/;

function isThisMachine(url: string): boolean {
  return isLoopbackUrl(url) || LOOPBACK_ALIAS.test(new URL(url).hostname);
}
