// The HTTPS server for peers. It accepts only connections with the node key of a `Caller`.
//
//   GET  /stream        upgrades the connection to frames: messages and pings in, pongs out
//   POST /order         admin command for the leader, in JSON
//   GET  /fetch/<path>  a call (peer-call.ts)
//
// All others are disconnected after the TLS handshake, before any HTTP is parsed. Protocol
// violations also close the connection. Connections, headers, bodies, frames, handshake time and
// idle time are all limited. Unauthenticated connections are evicted first, so they cannot
// starve members.
import { once } from 'node:events';
import { type X509Certificate } from 'node:crypto';
import { createServer } from 'node:https';
import { STATUS_CODES, type IncomingMessage, type ServerResponse } from 'node:http';
import { type Socket } from 'node:net';
import { type Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { sleep } from '../../../core/base/sleep.ts';
import { readLimited } from '../../../core/base/http/read-limited.ts';
import { decodeDecimal, decodeJson, encodeHex } from '../../../core/crypto/encoding.ts';
import { errorTable, QedError, reasonOf } from '../../../core/base/errors.ts';
import {
  createFrameReader,
  formatFrame,
  FRAMES_PROTOCOL,
  MESSAGE_FRAME,
  PING_FRAME,
  PONG_FRAME,
  type Frame,
} from './frames.ts';
import { HANDSHAKE_CALL } from './engine-api.ts';
import { createDelayQueue, type Fault } from './fault-injection.ts';
import { VERSION_MISMATCH, nodeKeyOf, tlsOptions, type Credentials } from './mutual-tls.ts';
import { formatError, toQedError } from './peer-error.ts';
import { affordableConnections } from '../../../core/base/file-descriptors.ts';
import { limitConnections } from '../../http-toolkit/connections/connection-limit.ts';
import { hasTooManyHeaders, limitHeaders } from '../../http-toolkit/connections/header-limit.ts';
import { RANK } from '../../http-toolkit/connections/fair-pool.ts';
import { boundPort, tryParseAddress } from '../../../core/base/address.ts';
import { type Logger, logThrottled } from '../../../core/base/logger.ts';

/** An authenticated peer. */
export interface Caller {
  readonly id: number;
  /**
   * A member may make any request. A guest (peer-directory.ts) may only open a stream and make its
   * own handshake call. A removed member only receives 410 Gone.
   */
  readonly role: 'member' | 'guest' | 'removed';
}

export interface PeerServerOptions {
  readonly credentials: Credentials;
  /** host:port. Port 0 picks a free one. */
  readonly address: string;
  /** Releases a reserved port. Called last, because another process could then take the port. */
  readonly beforeListening?: (() => Promise<void>) | undefined;
  readonly handshakeMs?: number;
  readonly idleTimeoutMs?: number;
  /** Called for each connection, before `callersOf`. The peer holds the certificate's key. */
  readonly onCertificate?: (certificate: X509Certificate, remoteAddress: string) => void;
  /** All callers with this key. */
  readonly callersOf: (nodeKey: Uint8Array) => readonly Caller[];
  /** Returns false on a protocol violation. */
  readonly onMessage: (from: number, message: Uint8Array) => boolean;
  readonly onCommand: (from: number, command: unknown, signal: AbortSignal) => Promise<unknown>;
  /** Returns undefined if there is nothing at the path. */
  readonly onFetch: (path: string) => Promise<Uint8Array | undefined>;
  readonly faultOf: (id: number) => Fault;
  readonly now: () => number;
  readonly logger: Logger;
}

const CONNECTIONS_MAX = 768;
const FETCHES_MAX = 8;
const COMMAND_BYTES_MAX = 64 * 1024;
const PONGS_BYTES_MAX = 64 * 1024;
const HANDSHAKE_MS = 5_000;
const IDLE_TIMEOUT_MS = 30_000;

export async function openPeerServer(options: PeerServerOptions) {
  const { callersOf, logger, handshakeMs = HANDSHAKE_MS, faultOf, now } = options;
  /** All TCP connections. `closeAllConnections` misses upgraded ones and those in a handshake. */
  const accepted = new Set<Duplex>();
  const sockets = new Set<TLSSocket>();
  const keys = new WeakMap<TLSSocket, Uint8Array>();
  /**
   * Connections with a pending command. They stay open even if the command removes their member.
   */
  const awaitingResponse = new Set<Socket>();
  const streams = new Map<number, Socket>();
  const closing = new AbortController();
  let fetches = 0;

  const server = createServer({
    ...tlsOptions(options.credentials),
    requestCert: true,
    handshakeTimeout: handshakeMs,
    headersTimeout: handshakeMs,
    connectionsCheckingInterval: Math.min(handshakeMs, 1000),
    // Spans the periodic requests of an idle cluster.
    keepAliveTimeout: 15_000,
    maxHeaderSize: 4096,
    sessionTimeout: 1,
  });
  const connections = limitConnections(server, affordableConnections(CONNECTIONS_MAX));
  server.on('connection', (socket) => accepted.add(socket.once('close', () => accepted.delete(socket))));
  server.on('secureConnection', admit);
  server.on('tlsClientError', (error, socket) => {
    if (!closing.signal.aborted) disconnect(socket, `TLS handshake failed: ${error.message}`);
  });
  server.on('clientError', (_error, socket) => socket.destroy());
  server.on(
    'request',
    limitHeaders((request, response) => void handleRequest(request, response)),
  );
  server.on('upgrade', (request, _socket, head) => handleUpgrade(request, head));
  await options.beforeListening?.();
  const { host, port } = tryParseAddress(options.address)!;
  await once(server.listen(port, host), 'listening').catch((cause: unknown) => {
    const message = `cannot listen for peers at ${options.address}: ${reasonOf(cause)}`;
    throw new QedError('address-taken', message, { cause });
  });
  // A failed accept must not end the process.
  server.on('error', (error) => logThrottled(logger, 'warn', 'cannot accept a peer connection', error));

  function disconnect(socket: Socket, reason: string): void {
    logThrottled(logger, 'warn', `a connection from ${remoteAddressOf(socket)} was rejected: ${reason}`);
    socket.destroy();
  }

  function admit(socket: TLSSocket): void {
    const certificate = socket.getPeerX509Certificate();
    const key = nodeKeyOf(certificate);
    socket.on('error', () => undefined);
    // The server was closed during the handshake.
    if (closing.signal.aborted) {
      socket.destroy();
      return;
    }
    if (certificate) options.onCertificate?.(certificate, remoteAddressOf(socket));
    if (!key || callersOf(key).length === 0) {
      disconnect(socket, key ? 'key does not belong to a member' : 'no node key presented');
      return;
    }
    if (!socket.alpnProtocol) {
      disconnect(socket, VERSION_MISMATCH);
      return;
    }
    connections.charge(socket, encodeHex(key), RANK.active);
    keys.set(socket, key);
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
  }

  /** Identifies the sender. The claimed member id must belong to the connection's key. */
  function callerOf({ socket, headers }: IncomingMessage): Caller | undefined {
    const claimed = decodeDecimal(String(headers['x-qed-member'] ?? ''));
    return callersOn(socket).find(({ id }) => id === claimed);
  }

  function callersOn(socket: Socket): readonly Caller[] {
    const key = socket instanceof TLSSocket ? keys.get(socket) : undefined;
    return key ? callersOf(key) : [];
  }

  async function handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const caller = callerOf(request);
    request.on('error', () => undefined);
    try {
      if (!caller || !mayRequest(caller, request)) rejectRequest(request, response, refusalOf(caller));
      else if (faultOf(caller.id).cutFrom) request.socket.destroy();
      else await handleUnary(caller.id, request, response);
    } catch (error) {
      sendError(response, error);
    }
  }

  async function handleUnary(
    from: number,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const { method, url = '' } = request;
    const { delayMs } = faultOf(from);
    if (delayMs) await sleep(delayMs);
    if (method === 'POST' && url === '/order') await handleCommand(from, request, response);
    else if (method === 'GET' && url.startsWith('/fetch/')) await handleFetch(url.slice(7), response);
    else rejectRequest(request, response, 404);
  }

  function rejectRequest(request: IncomingMessage, response: ServerResponse, status: number): void {
    response.writeHead(status, { connection: 'close' }).end(() => request.socket.destroySoon());
  }

  function handleUpgrade(request: IncomingMessage, head: Uint8Array): void {
    const { socket, url, headers } = request;
    const caller = callerOf(request);
    const refuse = (status: number): void =>
      void socket.end(responseHead(status, 'connection: close'), () => socket.destroy());
    if (hasTooManyHeaders(request)) refuse(431);
    else if (!caller || caller.role === 'removed') refuse(refusalOf(caller));
    else if (faultOf(caller.id).cutFrom) socket.destroy();
    else if (url !== '/stream' || headers.upgrade !== FRAMES_PROTOCOL) refuse(404);
    else {
      socket.write(responseHead(101, `connection: upgrade\r\nupgrade: ${FRAMES_PROTOCOL}`));
      readStream(caller.id, socket, head);
    }
  }

  /** `head` is what has arrived together with the request. */
  function readStream(from: number, socket: Socket, head: Uint8Array): void {
    // A peer that opens a second stream has lost its first one.
    streams.get(from)?.destroy();
    streams.set(from, socket);
    const read = createFrameReader();
    const outbound = createDelayQueue(now);
    const reject = (): void => disconnect(socket, 'malformed peer message');
    function take({ kind, payload }: Frame): void {
      if (socket.destroyed) return;
      if (kind === PING_FRAME) outbound.pass(faultOf(from), () => writePong(payload, socket));
      else if (kind !== MESSAGE_FRAME || !options.onMessage(from, payload)) reject();
    }
    function receive(chunk: Uint8Array): void {
      const frames = read(chunk);
      if (!frames) reject();
      else if (!faultOf(from).cutFrom) frames.forEach(take);
    }
    socket.setTimeout(options.idleTimeoutMs ?? IDLE_TIMEOUT_MS, () => socket.destroy());
    // An HTTP server leaves its side of a connection open.
    socket.once('end', () => socket.destroy());
    socket.once('close', () => {
      outbound.close();
      if (streams.get(from) === socket) streams.delete(from);
    });
    if (head.length > 0) receive(head);
    socket.on('data', receive);
  }

  async function handleCommand(
    from: number,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    awaitingResponse.add(request.socket);
    response.once('close', () => awaitingResponse.delete(request.socket));
    const tooLong = (): QedError =>
      new QedError('body-too-large', `admin command exceeds ${COMMAND_BYTES_MAX} bytes`);
    const command = decodeJson(await readLimited(request, COMMAND_BYTES_MAX, tooLong));
    if (command === undefined) throw new QedError('bad-request', 'admin command is not valid JSON');
    // A member could otherwise hold back the body of a join until after its own removal.
    const caller = callerOf(request);
    if (caller?.role !== 'member') {
      rejectRequest(request, response, refusalOf(caller));
      return;
    }
    const result = await options.onCommand(from, command, closing.signal);
    response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(result));
  }

  async function handleFetch(path: string, response: ServerResponse): Promise<void> {
    if (fetches >= FETCHES_MAX) throw new QedError('busy', 'too many concurrent peer requests');
    fetches += 1;
    try {
      const bytes = await options.onFetch(path);
      if (!bytes) throw new QedError('not-found', 'path not found');
      response
        .writeHead(200, { 'content-type': 'application/octet-stream', 'content-length': bytes.length })
        .end(bytes);
    } finally {
      fetches -= 1;
    }
  }

  return {
    port: boundPort(server) ?? 0,
    /** Disconnects peers that are no longer admitted. */
    recheck: () => {
      const admittedOn = (socket: Socket) => callersOn(socket).filter(({ role }) => role !== 'removed');
      for (const socket of sockets)
        if (!awaitingResponse.has(socket) && admittedOn(socket).length === 0) socket.destroy();
      // The id that a guest has claimed may now belong to a member with another key.
      for (const [from, socket] of streams)
        if (!admittedOn(socket).some(({ id }) => id === from)) socket.destroy();
    },
    close: async () => {
      closing.abort();
      const closed = new Promise((resolve) => server.close(resolve));
      for (const socket of [...sockets, ...accepted]) socket.destroy();
      await closed;
    },
  };
}

function mayRequest({ id, role }: Caller, { url = '' }: IncomingMessage): boolean {
  return role === 'member' || (role === 'guest' && url.startsWith(`/fetch/${HANDSHAKE_CALL}/${id}/`));
}

function refusalOf(caller: Caller | undefined): number {
  return caller?.role === 'removed' ? 410 : 403;
}

function remoteAddressOf(socket: Socket): string {
  return socket.remoteAddress ?? 'an unknown address';
}

function responseHead(status: number, headers: string): string {
  return `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${headers}\r\n\r\n`;
}

/** Disconnects a peer that does not read its pongs. */
function writePong(payload: Uint8Array, socket: Socket): void {
  if (socket.writableLength > PONGS_BYTES_MAX) socket.destroy();
  else socket.write(formatFrame(PONG_FRAME, payload));
}

function sendError(response: ServerResponse, cause: unknown): void {
  if (response.headersSent) return void response.destroy();
  const error = toQedError(cause);
  response
    .writeHead(errorTable[error.code].status, { 'content-type': 'application/json' })
    .end(formatError(error));
}
