// The agents' HTTP client for the log, with failover between nodes. Responses are not verified
// here.
import { parseSignedSnapshot, type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { encodeHex, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { formatTilePath, type TileName } from '../../../src/core/trees/history/tlog-tiles.ts';
import { type ApiRequest, type Caller } from '../../../src/client/transport/request-retry.ts';
import { type TransportResponse } from '../../../src/client/transport/transport.ts';
import { type SnapshotSource } from './snapshot-source.ts';
import { type Files } from '../../../src/server/storage/archive-files.ts';

export interface LogClient {
  /** The newest snapshot, or undefined while the log is empty. */
  readonly latest: () => Promise<SignedSnapshot | undefined>;
  /** The first signed snapshot that covers a version. */
  readonly covering: (version: number) => Promise<SignedSnapshot>;
  readonly published: SnapshotSource['published'];
  /** A proof, exactly as the log has sent it. */
  readonly incremental: (start: number, end: number) => Promise<unknown>;
  readonly membership: (eventDigest: Uint8Array) => Promise<unknown>;
  readonly tile: (name: TileName) => Promise<Uint8Array>;
  /** Fails over to another node for the next request. */
  readonly failover: () => void;
}

/** Reads that fail instead of returning the state of a lagging node. */
export interface LinearizableReads {
  readonly latest: LogClient['latest'];
  /** A list proof of one entry. Needs no permission to read payloads. */
  readonly entry: (version: number) => Promise<unknown>;
}

/** Request timeout, including failover. */
const REQUEST_TIMEOUT_MS = 5_000;

export function createLogClient(
  source: Pick<SnapshotSource, 'caller' | 'published'>,
  now: () => number,
): LogClient & { readonly files: Files; readonly linearizable: LinearizableReads } {
  async function send<Result>(put: (caller: Caller, until: number) => Promise<Result>): Promise<Result> {
    const caller = source.caller();
    if (caller === undefined) throw new QedError('unreachable', 'no URL of the log is known');
    try {
      return await put(caller, now() + REQUEST_TIMEOUT_MS);
    } catch (error) {
      throw asRemoteError(error);
    }
  }

  const json = (request: ApiRequest): Promise<unknown> =>
    send((caller, until) => caller.callJson(request, until));
  const bytes = (request: ApiRequest): Promise<TransportResponse> =>
    send((caller, until) => caller.call(request, until));
  // Agents must keep checking what a node signs while it has no leader.
  const get = (path: string): ApiRequest => ({ method: 'GET', path, stale: true });
  const post = (path: string, query: unknown): ApiRequest => ({
    method: 'POST',
    path,
    stale: true,
    headers: { 'content-type': 'application/json' },
    body: encodeUtf8(JSON.stringify(query)),
  });

  const entryPath = (version: number): string => `/events?from=${version}&limit=1&detail=entries`;

  async function latest({ stale }: { stale: boolean }): Promise<SignedSnapshot | undefined> {
    try {
      return parseSignedSnapshot(await json({ ...get('/snapshots/latest'), stale }));
    } catch (error) {
      if (error instanceof QedError && error.code === 'log-empty') return undefined;
      throw error;
    }
  }

  return {
    latest: () => latest({ stale: true }),
    linearizable: {
      latest: () => latest({ stale: false }),
      entry: (version) => json({ ...get(entryPath(version)), stale: false }),
    },
    covering: async (version) => parseSignedSnapshot(await json(get(`/snapshots/${version}`))),
    published: (...query) =>
      source.published(...query).catch((error: unknown) => {
        throw asRemoteError(error);
      }),
    incremental: (start, end) => json(post('/proofs/incremental', { start, end })),
    membership: (eventDigest) => json(post('/proofs/membership', { eventDigest: encodeHex(eventDigest) })),
    tile: async (name) => (await bytes(get(`/${formatTilePath(name)}`))).bytes,
    files: {
      name: 'the log',
      // A missing file throws, because a node that lags behind is not corrupt.
      get: async (path) => ({ bytes: (await bytes(get(`/${path}`))).bytes }),
      close: () => Promise.resolve(),
    },
    failover: () => source.caller()?.rotate(),
  };
}

/** Rewraps a node's storage error so that it is not mistaken for a local one. */
function asRemoteError(error: unknown): unknown {
  if (!(error instanceof QedError) || !error.code.startsWith('store-')) return error;
  return new QedError('server-failed', error.message, { cause: error });
}

/** Returns a remote error. Rethrows local ones: disk failures and bugs. */
export function remoteError(error: unknown): QedError {
  if (!(error instanceof QedError) || error.kind === 'bug' || error.code.startsWith('store-')) throw error;
  return error;
}
