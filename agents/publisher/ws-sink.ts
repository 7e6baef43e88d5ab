// Serves snapshots over WebSocket at ADDR, as text messages with one line of JSON each. By default,
// a client gets new snapshots only. With `?from=N`, it first gets all from version N on, and with
// `?from=oldest` all that are retained. With `?follow=0`, the connection ends after that.
//
// Each send waits for the previous one, so slow readers see no gaps. A reader that falls behind the
// journal's retention is disconnected with a reason and may reconnect.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { promisify } from 'node:util';
import { type WebSocket } from 'ws';
import { decodeDecimal } from '../../src/core/crypto/encoding.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { boundPort } from '../../src/core/base/address.ts';
import { affordableConnections } from '../../src/core/base/file-descriptors.ts';
import { limitConnections } from '../../src/server/http-toolkit/connections/connection-limit.ts';
import { hasTooManyHeaders, limitHeaders } from '../../src/server/http-toolkit/connections/header-limit.ts';
import { RANK } from '../../src/server/http-toolkit/connections/fair-pool.ts';
import { formatAddress } from '../../src/server/http-toolkit/listen.ts';
import { type Sink } from './sink.ts';

export interface WsOptions {
  readonly host: string | undefined;
  readonly port: number;
  readonly journal: Journal;
}

export interface WsServer extends Omit<Sink, 'send'> {
  readonly port: number;
  readonly stats: () => { readonly readers: number; readonly sent: number };
}

const READERS_MAX = 256;
/** Includes the connections that have not finished their handshake. */
const CONNECTIONS_MAX = 1_024;
const BATCH = 64;
const PROBE_MS = 5_000;
// Codes from RFC 6455.
const NORMAL = 1000;
const GOING_AWAY = 1001;
const TRY_LATER = 1013;
const BAD_REQUEST = 4400;
const TOO_SLOW = 4408;

export async function openWsServer({ host, port, journal }: WsOptions): Promise<WsServer> {
  const name = `ws:${host ?? ''}:${port}`;
  // Loaded lazily: only the WebSocket sink needs it.
  const { WebSocketServer, WebSocket: Client } = await import('ws');
  const http = createServer(
    limitHeaders((_request, response) => response.writeHead(426).end('this is a WebSocket\n')),
  );
  const connections = limitConnections(http, affordableConnections(CONNECTIONS_MAX));
  const server = new WebSocketServer({
    server: http,
    maxPayload: 1_024,
    perMessageDeflate: false,
    verifyClient: ({ req }, done) => done(!hasTooManyHeaders(req), 431),
  });
  const readers = new Set<WebSocket>();
  let sent = 0;

  async function serve(socket: WebSocket, query: URLSearchParams, signal: AbortSignal): Promise<void> {
    const fromText = query.get('from');
    const isOldest = fromText === 'oldest';
    const from = fromText === null ? undefined : decodeDecimal(isOldest ? '0' : fromText);
    if (fromText !== null && from === undefined) {
      socket.close(BAD_REQUEST, 'from is not a plain decimal');
      return;
    }
    if (from !== undefined && !isOldest && from <= journal.evicted) {
      socket.close(TOO_SLOW, `version ${journal.evicted} is no longer retained; use from=oldest`);
      return;
    }
    const cursor = journal.queue.next - 1;
    if (from !== undefined) {
      for await (const { line } of journal.from(from)) {
        if (signal.aborted) return;
        await sendLine(socket, line);
      }
    }
    if (query.get('follow') === '0') socket.close(NORMAL);
    else await follow(socket, cursor, from ?? 0, signal);
  }

  async function follow(socket: WebSocket, after: number, from: number, signal: AbortSignal): Promise<void> {
    const isGone = (): boolean => signal.aborted;
    let cursor = after;
    while (!isGone()) {
      for (const item of await journal.queue.read(cursor, BATCH)) {
        if (item.number > cursor + 1) {
          socket.close(TOO_SLOW, 'the next snapshot is no longer retained; reconnect');
          return;
        }
        const { version, line } = journal.lineOf(item);
        if (version >= from) await sendLine(socket, line);
        cursor = item.number;
        if (isGone()) return;
      }
      await journal.queue.wait(cursor, signal);
    }
  }

  async function sendLine(socket: WebSocket, line: string): Promise<void> {
    await promisify<string>(socket.send.bind(socket))(line);
    sent += 1;
  }

  server.on('connection', (socket, request) => {
    if (readers.size >= READERS_MAX) {
      socket.close(TRY_LATER, 'too many readers');
      return;
    }
    readers.add(socket);
    connections.charge(request.socket, 'readers', RANK.active);
    request.socket.setKeepAlive(true, 30_000);
    const gone = new AbortController();
    socket.on('error', () => undefined);
    socket.on('close', () => {
      readers.delete(socket);
      gone.abort();
    });
    // The request path may not parse as a URL.
    const query = new URLSearchParams(request.url?.split('?', 2)[1]);
    serve(socket, query, gone.signal).catch(() => socket.terminate());
  });
  // The WebSocket server repeats the errors of the HTTP server, which would otherwise be thrown.
  server.on('error', () => undefined);
  await once(http.listen({ host, port }), 'listening').catch((cause: unknown) => {
    throw new QedError('address-taken', `--sink ${name}: cannot listen there: ${reasonOf(cause)}`, { cause });
  });

  return {
    name,
    port: boundPort(http) ?? 0,
    stats: () => ({ readers: readers.size, sent }),
    async probe(_last, signal) {
      const address = formatAddress({ host: host ?? '127.0.0.1', port: boundPort(http) ?? 0 });
      const socket = new Client(`ws://${address}/?follow=0`, { handshakeTimeout: PROBE_MS });
      socket.on('error', () => undefined);
      const closed: unknown[] = await once(socket, 'close', { signal }).finally(() => socket.terminate());
      const [code, reason] = closed;
      if (code !== NORMAL) throw new QedError('server-failed', `it rejects readers: ${String(reason)}`);
    },
    async close() {
      for (const socket of readers) {
        socket.close(GOING_AWAY, 'the publisher is shutting down');
        socket.terminate();
      }
      server.close();
      const closed = new Promise((resolve) => http.close(resolve));
      // A client may never finish its request.
      http.closeAllConnections();
      await closed;
    },
  };
}
