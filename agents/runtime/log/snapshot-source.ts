// Fetches published snapshots, the vkey and gossip addresses from a log or store. URLs can be added
// later. Responses are not verified here.
//
// The API key is sent to the configured URLs and the cluster members they list, which already have
// it. It is never sent to URLs from gossip, because gossip membership is open.
import { fieldOf, fieldsOf } from '../../../src/core/base/json.ts';
import { sleep } from '../../../src/core/base/sleep.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { createCaller, type Caller } from '../../../src/client/transport/request-retry.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';
import { isBaseUrl } from '../../../src/client/client.ts';
import { createOverloadBackoff } from './overload-backoff.ts';

export interface SnapshotSourceOptions {
  readonly urls: readonly string[];
  /** For the nodes behind `urls`. Not used if there are none. */
  readonly apiKey?: string | undefined;
  readonly transport: Transport;
  /** Discovers the other cluster members for failover. */
  readonly discover?: boolean;
  readonly now: () => number;
}

/** The GET /info response of the node at `url`. */
export interface NodeInfo {
  readonly url: string;
  readonly vkey: string | undefined;
  readonly gossipAddr: string | undefined;
}

export interface SnapshotSource {
  readonly urls: readonly string[];
  /** The API key that is sent to all of these URLs, or undefined if there is none. */
  readonly apiKey: string | undefined;
  readonly addClusterUrls: (more: readonly string[]) => void;
  /** Stops using a URL, until it is added again. */
  readonly removeUrl: (url: string) => void;
  /** Adds URLs advertised over gossip. Ignored if an API key is in use. */
  readonly addGossipUrls: (more: readonly string[]) => void;
  /** Queries all URLs concurrently, omitting those that fail. */
  readonly infos: () => Promise<NodeInfo[]>;
  /**
   * Published snapshots from a version on, in order. They are not verified. For a while after an
   * overload, this fails without a request.
   */
  readonly published: (from: number, limit: number, timeoutMs: number) => Promise<readonly SignedSnapshot[]>;
  /** For role-specific requests. Undefined while no URL is known. */
  readonly caller: () => Caller | undefined;
}

const URLS_MAX = 16;
const INFO_MS = 3_000;

export function createSnapshotSource(options: SnapshotSourceOptions): SnapshotSource {
  const { now } = options;
  const { transport, withBackoff } = createOverloadBackoff(options.transport, now, Math.random);
  const apiKey = options.urls.length > 0 ? options.apiKey : undefined;
  let urls: readonly string[] = [];
  let caller: Caller | undefined;

  function callerOf(endpoints: readonly string[], discover = false): Caller {
    return createCaller({
      endpoints,
      apiKey,
      transport,
      now,
      jitter: Math.random,
      sleep,
      attemptMs: 2_000,
      discover,
    });
  }

  /** Adds URLs of cluster members, up to a limit. */
  function addClusterUrls(more: readonly string[]): void {
    const fresh = more
      .filter((url) => !urls.includes(url) && isBaseUrl(url) && URL.canParse(url))
      .slice(0, URLS_MAX - urls.length);
    if (fresh.length === 0) return;
    urls = [...urls, ...fresh];
    caller = callerOf(urls, options.discover);
  }

  async function info(url: string): Promise<NodeInfo | undefined> {
    try {
      const json = await callerOf([url]).callJson(
        { method: 'GET', path: '/info', once: true },
        now() + INFO_MS,
      );
      const { vkey, gossipAddr } = fieldsOf(json);
      return {
        url,
        vkey: typeof vkey === 'string' && vkey.length < 512 ? vkey : undefined,
        gossipAddr: typeof gossipAddr === 'string' && gossipAddr.length < 512 ? gossipAddr : undefined,
      };
    } catch {
      return undefined;
    }
  }

  addClusterUrls(options.urls);

  return {
    get urls() {
      return urls;
    },
    apiKey,
    addClusterUrls,
    removeUrl: (url: string) => {
      urls = urls.filter((one) => one !== url);
      caller = urls.length > 0 ? callerOf(urls, options.discover) : undefined;
    },
    addGossipUrls: (more: readonly string[]) => {
      if (apiKey === undefined) addClusterUrls(more);
    },
    infos: async () => {
      const found = await Promise.all(urls.map(info));
      return found.flatMap((one) => (one === undefined ? [] : [one]));
    },
    published: async (from: number, limit: number, timeoutMs: number) => {
      if (caller === undefined) throw new QedError('unreachable', 'no URL of the log is known');
      const path = `/snapshots?from=${from}&limit=${limit}`;
      const { callJson } = caller;
      const json = await withBackoff(() => callJson({ method: 'GET', path }, now() + timeoutMs));
      return readPublished(json, from, limit);
    },
    caller: () => caller,
  };
}

/** The gossip address of a node. A port-only address uses the host of its URL. */
export function gossipAddressOf({ url, gossipAddr }: NodeInfo): string | undefined {
  if (gossipAddr === undefined) return undefined;
  return gossipAddr.startsWith(':') ? `${new URL(url).hostname}${gossipAddr}` : gossipAddr;
}

function readPublished(json: unknown, from: number, limit: number): readonly SignedSnapshot[] {
  const list = fieldOf(json, 'snapshots');
  if (!Array.isArray(list) || list.length > limit) {
    throw new QedError('server-failed', 'the list of published snapshots is malformed');
  }
  const snapshots = list.map(parseSignedSnapshot);
  let last = from;
  for (const { snapshot } of snapshots) {
    // Two snapshots of one version may contradict each other. The caller must check that.
    if (snapshot.version < last) {
      throw new QedError('proof-malformed', 'the list of published snapshots is not in order');
    }
    last = snapshot.version;
  }
  return snapshots;
}
