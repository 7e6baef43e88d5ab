// Peer transport: the server (peer-server.ts), an outbound stream per peer (peer-stream.ts) and
// unary requests. Faults are injected at this layer (fault-injection.ts).
import { request as httpRequest, type RequestOptions } from 'node:http';
import { sleep } from '../../base/sleep.ts';
import { withTimeout } from '../../base/clock.ts';
import { readLimited } from '../../base/read-limited.ts';
import { QedError } from '../../base/errors.ts';
import { type Fault } from './fault-injection.ts';
import { connectTo } from './mutual-tls.ts';
import { createConnectionPool } from './connection-pool.ts';
import { type MemberRecord } from './members.ts';
import { type FetchOptions, type Peer } from './peer.ts';
import { parseError } from './peer-error.ts';
import { openPeerServer, type PeerServerOptions } from './peer-server.ts';
import { openPeerStream, type PeerStream, type PeerStreamOptions } from './peer-stream.ts';

export interface TransportOptions
  extends Omit<PeerServerOptions, 'faultOf'>, Pick<PeerStreamOptions, 'onConnected' | 'onRemoved'> {
  readonly ownId: number;
  readonly tickMs: number;
  readonly onUnreachable?: (id: number) => void;
}

export interface Transport {
  /** Replaces the set of peers. Streams to and connections from all others are closed. */
  readonly setPeers: (peers: readonly MemberRecord[]) => void;
  /** Returns false if the message was dropped. */
  readonly send: (to: number, message: Uint8Array) => boolean;
  readonly ping: () => void;
  readonly roundTripMs: (id: number) => number | undefined;
  readonly isConnected: (id: number) => boolean;
  readonly peer: (record: MemberRecord) => Peer;
  /** Sends an admin command to the leader. */
  readonly sendCommand: (to: MemberRecord, command: unknown, signal?: AbortSignal) => Promise<unknown>;
  readonly setFault: (id: number, fault: Fault) => void;
  readonly close: () => Promise<void>;
}

const FETCH_BYTES_MAX = 16 * 1024 * 1024;
const FETCH_MS = 30_000;
const COMMAND_RESPONSE_BYTES_MAX = 256 * 1024;
const ERROR_BYTES_MAX = 16 * 1024;
const CONNECT_MS_MIN = 1_000;
/** Unlike a stream, a request does not reconnect, so it must outlast a lost SYN or a busy peer. */
const REQUEST_CONNECT_MS_MIN = 5_000;

export async function openTransport(options: TransportOptions): Promise<Transport> {
  const { credentials, ownId, tickMs } = options;
  const streams = new Map<number, { readonly record: MemberRecord; readonly stream: PeerStream }>();
  const faults = new Map<number, Fault>();
  const faultOf = (id: number): Fault => faults.get(id) ?? {};
  const connectMs = Math.max(CONNECT_MS_MIN, 10 * tickMs);
  const pool = createConnectionPool(credentials, connectMs);
  const server = await openPeerServer({ ...options, faultOf });

  function openStream(record: MemberRecord): PeerStream {
    const { id } = record;
    return openPeerStream({
      ...options,
      target: record,
      from: ownId,
      connectMs,
      retryMs: Math.max(10, tickMs / 4),
      fault: () => faultOf(id),
      onUnreachable: () => options.onUnreachable?.(id),
    });
  }

  function sendRequest(to: MemberRecord, what: PeerRequest): Promise<Uint8Array> {
    const { timeoutMs = FETCH_MS, signal } = what;
    return withTimeout(timeoutMs, signal, (stop) => sendWithSignal(to, what, stop));
  }

  async function sendWithSignal(to: MemberRecord, what: PeerRequest, stop: AbortSignal): Promise<Uint8Array> {
    const { cutTo, cutFrom, delayMs = 0 } = faultOf(to.id);
    if (cutTo || cutFrom)
      throw new QedError('unreachable', `node ${to.nodeId} is partitioned by an injected fault`);
    if (delayMs > 0) await sleep(delayMs);
    if (what.isFrequent === true) return send({ agent: pool.agent(to), signal: stop }, ownId, to, what);
    return sendOnce({ credentials, ownId, connectMs }, to, what, stop);
  }

  return {
    setPeers(peers) {
      pool.retain(peers);
      const wanted = new Map(peers.filter(({ id }) => id !== ownId).map((record) => [record.id, record]));
      for (const [id, { record, stream }] of streams) {
        if (wanted.get(id)?.raftAddr === record.raftAddr) continue;
        stream.close();
        streams.delete(id);
      }
      for (const [id, record] of wanted)
        if (!streams.has(id)) streams.set(id, { record, stream: openStream(record) });
      server.recheck();
    },
    send: (to, message) => streams.get(to)?.stream.send(message) ?? false,
    ping() {
      for (const { stream } of streams.values()) stream.ping();
    },
    roundTripMs: (id) => streams.get(id)?.stream.roundTripMs,
    isConnected: (id) => streams.get(id)?.stream.isConnected ?? false,
    peer: (record) => peerOf(record, (what) => sendRequest(record, what)),
    async sendCommand(to, command, signal) {
      const body = JSON.stringify(command);
      const bytes = await sendRequest(to, {
        method: 'POST',
        path: '/order',
        body,
        bytesMax: COMMAND_RESPONSE_BYTES_MAX,
        signal,
      });
      return JSON.parse(Buffer.from(bytes).toString('utf8')) as unknown;
    },
    setFault: (id, fault) => void faults.set(id, fault),
    async close() {
      for (const { stream } of streams.values()) stream.close();
      streams.clear();
      pool.close();
      await server.close();
    },
  };
}

/** A peer for a member that is not running. Each request uses its own connection. */
export function connectAs(
  ownId: number,
  credentials: TransportOptions['credentials'],
  to: MemberRecord,
): Peer {
  return peerOf(to, (what) =>
    withTimeout(what.timeoutMs ?? FETCH_MS, what.signal, (stop) =>
      sendOnce({ credentials, ownId }, to, what, stop),
    ),
  );
}

/** The peers of a member whose engine is not open yet. */
export function connectToOthers(
  ownId: number,
  credentials: TransportOptions['credentials'],
  members: readonly MemberRecord[],
): Peer[] {
  return members.filter(({ id }) => id !== ownId).map((member) => connectAs(ownId, credentials, member));
}

function peerOf({ nodeId }: MemberRecord, request: (what: PeerRequest) => Promise<Uint8Array>): Peer {
  return {
    nodeId,
    fetch: (path, { bytesMax = FETCH_BYTES_MAX, ...rest } = {}) =>
      request({ method: 'GET', path: `/fetch/${path}`, body: '', bytesMax, ...rest }),
  };
}

async function sendOnce(
  from: Pick<TransportOptions, 'credentials' | 'ownId'> & { readonly connectMs?: number },
  to: MemberRecord,
  what: PeerRequest,
  stop: AbortSignal,
): Promise<Uint8Array> {
  const timeoutMs = Math.max(REQUEST_CONNECT_MS_MIN, from.connectMs ?? 0);
  const socket = await connectTo(to, from.credentials, { timeoutMs, signal: stop });
  const cut = (): void => void socket.destroy();
  stop.addEventListener('abort', cut, { once: true });
  try {
    return await send({ createConnection: () => socket }, from.ownId, to, what);
  } finally {
    stop.removeEventListener('abort', cut);
    socket.destroy();
  }
}

function send(route: Route, ownId: number, to: MemberRecord, what: PeerRequest): Promise<Uint8Array> {
  return exchange(route, ownId, what).catch((cause: unknown) => Promise.reject(unreachableError(to, cause)));
}

type Route = Pick<RequestOptions, 'createConnection' | 'agent' | 'signal'>;

interface PeerRequest extends FetchOptions {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly body: string;
  readonly bytesMax: number;
}

function unreachableError({ nodeId }: MemberRecord, cause: unknown): QedError {
  if (cause instanceof QedError) return cause;
  return new QedError('unreachable', `no response from node ${nodeId}: ${String(cause)}`, { cause });
}

/** Sends one request and buffers the response. */
function exchange(
  route: Route,
  ownId: number,
  { method, path, body, bytesMax }: PeerRequest,
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const headers = { 'x-qed-member': String(ownId), connection: route.agent ? 'keep-alive' : 'close' };
    const outgoing = httpRequest({ method, path, headers, ...route });
    outgoing.on('error', reject);
    outgoing.on('response', (response) => {
      const isOk = response.statusCode === 200;
      const most = isOk ? bytesMax : ERROR_BYTES_MAX;
      const tooLong = (): QedError => new QedError('server-failed', `peer response exceeds ${most} bytes`);
      readLimited(response, most, tooLong).then((bytes) => {
        if (isOk) resolve(bytes);
        else reject(errorOf(bytes, response.statusCode ?? 0));
      }, reject);
    });
    outgoing.end(body);
  });
}

/** Converts an error response, preferring the error in its body. */
function errorOf(bytes: Uint8Array, status: number): QedError {
  const error = parseError(bytes);
  if (error) return error;
  if (status === 410) return new QedError('node-removed', 'a peer reports that this node was removed');
  return new QedError('unreachable', `peer responded with status ${status}`);
}
