// Peer transport: the server (peer-server.ts), an outbound stream per peer (peer-stream.ts) and
// unary requests. Faults are injected at this layer (fault-injection.ts).
import { setMaxListeners } from 'node:events';
import { request as httpRequest, Agent, type IncomingMessage } from 'node:http';
import { sleep } from '../../../core/base/sleep.ts';
import { withAnySignal, withTimeout } from '../../../core/base/clock.ts';
import { readLimited } from '../../../core/base/http/read-limited.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Fault } from './fault-injection.ts';
import { connectTo, type Credentials } from './mutual-tls.ts';
import { isSameMember, type MemberRecord } from './members.ts';
import { type FetchOptions, type Peer } from './peer.ts';
import { parseError } from './peer-error.ts';
import { openPeerServer, type PeerServerOptions } from './peer-server.ts';
import { openPeerStream, type PeerStream, type PeerStreamOptions } from './peer-stream.ts';
import { Reachability } from './reachability.ts';

export interface TransportOptions
  extends Omit<PeerServerOptions, 'faultOf'>, Pick<PeerStreamOptions, 'onConnected'> {
  readonly ownId: number;
  readonly tickMs: number;
  readonly onUnreachable?: (id: number) => void;
  /** Called when a peer reports that this node was removed from the cluster. */
  readonly onRemoved?: (reporter: number) => void;
}

export interface Transport {
  /** Replaces the set of peers. Streams to and connections from all others are closed. */
  readonly setPeers: (peers: readonly MemberRecord[]) => void;
  /** Returns false if the message was dropped. */
  readonly send: (to: number, message: Uint8Array) => boolean;
  readonly ping: () => void;
  readonly roundTripMs: (id: number) => number | undefined;
  readonly isConnected: (id: number) => boolean;
  /** True if the last attempt to connect found a build with another protocol. */
  readonly isIncompatible: (id: number) => boolean;
  /**
   * A client for one member. Its requests settle as soon as they time out or are aborted, whatever
   * the peer does.
   */
  readonly peer: (record: MemberRecord) => Peer;
  /** Sends an admin command to the leader. */
  readonly sendCommand: (to: MemberRecord, command: unknown, signal?: AbortSignal) => Promise<unknown>;
  readonly setFault: (nodeId: string, fault: Fault) => void;
  /** Closes the server and the streams. Requests can still be sent. */
  readonly disconnect: () => Promise<void>;
  /** Disconnects, and fails pending and later requests. Never waits for a peer. */
  readonly close: () => Promise<void>;
}

interface Link {
  readonly record: MemberRecord;
  readonly stream: PeerStream;
  readonly reachability: Reachability;
  readonly pool: Agent;
}

const FETCH_BYTES_MAX = 16 * 1024 * 1024;
const FETCH_MS = 30_000;
const COMMAND_RESPONSE_BYTES_MAX = 256 * 1024;
const ERROR_BYTES_MAX = 16 * 1024;
const CONNECT_MS_MIN = 1_000;
/** Unlike a stream, a request does not reconnect, so it must outlast a lost SYN or a busy peer. */
const REQUEST_CONNECT_MS = 5_000;
/** Below the server's 15 s idle timeout, so that a request never races with a close. */
const IDLE_MS = 12_000;

export async function openTransport(options: TransportOptions): Promise<Transport> {
  const { credentials, ownId, tickMs } = options;
  const links = new Map<number, Link>();
  const faults = new Map<number, Fault>();
  const faultOf = (id: number): Fault => faults.get(id) ?? {};
  const connectMs = Math.max(CONNECT_MS_MIN, 10 * tickMs);
  const closing = new AbortController();
  // Each request and each connection attempt adds a listener to this signal.
  setMaxListeners(0, closing.signal);
  // A node never calls itself, so such a caller has a copy of its node key.
  const callersOf = (key: Uint8Array) => options.callersOf(key).filter(({ id }) => id !== ownId);
  const server = await openPeerServer({ ...options, callersOf, faultOf });

  /** For frequent requests, where the TLS handshake would dominate the cost. */
  function openPool(to: MemberRecord): Agent {
    return Object.assign(new Agent({ keepAlive: true, maxSockets: 2, timeout: IDLE_MS }), {
      createConnection(_options: unknown, done: (error: unknown, socket?: unknown) => void): void {
        const limits = { timeoutMs: connectMs, signal: closing.signal };
        connectTo(to, credentials, limits).then((socket) => done(null, socket), done);
      },
    });
  }

  function openLink(record: MemberRecord): Link {
    const { id } = record;
    const reachability = new Reachability(record, options.logger);
    const stream = openPeerStream({
      ...options,
      target: record,
      from: ownId,
      connectMs,
      retryMs: Math.max(10, tickMs / 4),
      fault: () => faultOf(id),
      onRemoved: () => options.onRemoved?.(id),
      onConnected() {
        reachability.connected();
        options.onConnected?.();
      },
      onUnreachable(failure) {
        reachability.failed(failure);
        options.onUnreachable?.(id);
      },
    });
    return { record, stream, reachability, pool: openPool(record) };
  }

  async function sendRequest(to: MemberRecord, what: PeerRequest): Promise<Uint8Array> {
    const { cutTo, cutFrom, delayMs = 0 } = faultOf(to.id);
    if (cutTo || cutFrom)
      throw new QedError('unreachable', `node ${to.nodeId} is partitioned by an injected fault`);
    const pool = what.isFrequent ? links.get(to.id)?.pool : undefined;
    return withAnySignal([closing.signal, what.signal], (signal) =>
      send(options, to, { ...what, delayMs, signal }, pool),
    );
  }

  function closeLink(id: number): void {
    links.get(id)?.stream.close();
    links.get(id)?.pool.destroy();
    links.delete(id);
  }

  function disconnect(): Promise<void> {
    for (const id of links.keys()) closeLink(id);
    return server.close();
  }

  return {
    setPeers(peers: readonly MemberRecord[]) {
      const wanted = new Map(peers.filter(({ id }) => id !== ownId).map((record) => [record.id, record]));
      for (const [id, { record }] of links) {
        const next = wanted.get(id);
        if (next?.raftAddr !== record.raftAddr || !isSameMember(next, record)) closeLink(id);
      }
      for (const [id, record] of wanted) if (!links.has(id)) links.set(id, openLink(record));
      server.recheck();
    },
    send: (to: number, message: Uint8Array) => links.get(to)?.stream.send(message) ?? false,
    ping() {
      for (const { stream } of links.values()) stream.ping();
    },
    roundTripMs: (id: number) => links.get(id)?.stream.roundTripMs,
    isConnected: (id: number) => links.get(id)?.stream.isConnected ?? false,
    isIncompatible: (id: number) => links.get(id)?.reachability.isIncompatible ?? false,
    peer: (record: MemberRecord) => peerOf(record, (what) => sendRequest(record, what)),
    async sendCommand(to: MemberRecord, command: unknown, signal?: AbortSignal) {
      const body = JSON.stringify(command);
      const bytes = await sendRequest(to, {
        path: '/order',
        body,
        bytesMax: COMMAND_RESPONSE_BYTES_MAX,
        signal,
      });
      return JSON.parse(Buffer.from(bytes).toString('utf8')) as unknown;
    },
    setFault: (nodeId: string, fault: Fault) => {
      for (const [id, { record }] of links) if (record.nodeId === nodeId) faults.set(id, fault);
    },
    disconnect,
    close: () => {
      closing.abort();
      return disconnect();
    },
  };
}

/** A peer for a member that is not running. Each request uses its own connection. */
export function connectAs(ownId: number, credentials: Credentials, to: MemberRecord): Peer {
  return peerOf(to, (what) => send({ credentials, ownId }, to, what));
}

/** The peers of a member whose engine is not open yet. */
export function connectToOthers(
  ownId: number,
  credentials: Credentials,
  members: readonly MemberRecord[],
): Peer[] {
  return members.filter(({ id }) => id !== ownId).map((member) => connectAs(ownId, credentials, member));
}

function peerOf({ nodeId }: MemberRecord, request: (what: PeerRequest) => Promise<Uint8Array>): Peer {
  return {
    nodeId,
    fetch: (path, { bytesMax = FETCH_BYTES_MAX, ...rest } = {}) =>
      request({ path: `/fetch/${path}`, bytesMax, ...rest }),
  };
}

interface PeerRequest extends FetchOptions {
  readonly path: string;
  /** Without a body, the request is a GET. */
  readonly body?: string;
  readonly bytesMax: number;
  /** An injected delay, which counts towards the timeout. */
  readonly delayMs?: number;
}

/** Sends one request and buffers the response. Without an agent, it uses its own connection. */
function send(
  { credentials, ownId }: Pick<TransportOptions, 'credentials' | 'ownId'>,
  to: MemberRecord,
  what: PeerRequest,
  agent?: Agent,
): Promise<Uint8Array> {
  const { path, body, bytesMax, delayMs, timeoutMs = FETCH_MS } = what;
  const method = body === undefined ? 'GET' : 'POST';
  const headers = { 'x-qed-member': String(ownId), connection: agent ? 'keep-alive' : 'close' };
  return withTimeout(timeoutMs, what.signal, async (signal) => {
    if (delayMs) await sleep(delayMs, signal);
    const socket = agent
      ? undefined
      : await connectTo(to, credentials, { timeoutMs: REQUEST_CONNECT_MS, signal });
    const route = socket ? { createConnection: () => socket } : { agent };
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        // A request reports its abort only once it has a socket. If the agent fails to connect, the
        // requests in its queue may never get one.
        signal.throwIfAborted();
        signal.addEventListener('abort', () => reject(signal.reason as Error));
        httpRequest({ method, path, headers, signal, ...route }, resolve)
          .on('error', reject)
          .end(body);
      });
      const most = response.statusCode === 200 ? bytesMax : ERROR_BYTES_MAX;
      const tooLong = (): QedError => new QedError('server-failed', `peer response exceeds ${most} bytes`);
      const bytes = await readLimited(response, most, tooLong);
      if (response.statusCode === 200) return bytes;
      throw errorOf(bytes, response.statusCode ?? 0);
    } catch (cause) {
      if (cause instanceof QedError) throw cause;
      throw new QedError('unreachable', `no response from node ${to.nodeId}: ${String(cause)}`, { cause });
    } finally {
      socket?.destroy();
    }
  });
}

/** Converts an error response, preferring the error in its body. */
function errorOf(bytes: Uint8Array, status: number): QedError {
  const error = parseError(bytes);
  if (error) return error;
  if (status === 410) return new QedError('node-removed', 'a peer reports that this node was removed');
  return new QedError('unreachable', `peer responded with status ${status}`);
}
