// The transports on Node.js. They take a fraction of the CPU time of `fetch`, and their idle
// connections do not keep the process alive.
import http from 'node:http';
import https from 'node:https';
import { createSecureContext } from 'node:tls';
import { concatAll } from '../../crypto/encoding.ts';
import { flatHeaders, responseBytesMax, responseTooLarge, type Transport } from './transport.ts';

export interface NodeTransport {
  readonly transport: Transport;
  /** Closes all connections. */
  readonly close: () => Promise<void>;
}

export interface NodeTransportOptions {
  /** Maximum connections per server. Default: 16. */
  readonly connections?: number;
  /** Trusted CA certificates in PEM. Default: Node's built-in roots. */
  readonly ca?: string | undefined;
  /**
   * Skips certificate verification. Proofs are still verified, but the API key can be intercepted.
   */
  readonly insecure?: boolean | undefined;
}

/** Limits connecting and idle connections. Only its signal limits a request. */
const SOCKET_TIMEOUT_MS = 10_000;

/** Uses Node's global agents. */
export const httpTransport = transportOver();

/** Has its own connection pool and TLS settings. */
export function nodeTransport({ connections = 16, ca, insecure }: NodeTransportOptions = {}): NodeTransport {
  const pool = { keepAlive: true, maxSockets: connections, timeout: SOCKET_TIMEOUT_MS };
  // Given `ca` itself, each connection would parse all certificates again, and keep a copy.
  const secureContext = ca === undefined ? undefined : createSecureContext({ ca });
  const agents = {
    http: new http.Agent(pool),
    https: new https.Agent({ ...pool, secureContext, rejectUnauthorized: insecure !== true }),
  };
  return {
    transport: transportOver(agents),
    close() {
      agents.http.destroy();
      agents.https.destroy();
      return Promise.resolve();
    },
  };
}

function transportOver(agents?: Record<'http' | 'https', http.Agent>): Transport {
  return (method, url, headers, body, signal) =>
    new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const target = new URL(url);
      const [protocol, agent] = target.protocol === 'https:' ? [https, agents?.https] : [http, agents?.http];
      const request = protocol.request(target, { method, headers, agent });
      const fail = (error: Error): void => {
        reject(error);
        request.destroy();
      };
      const abort = (): void => fail(new Error('the request was aborted'));
      signal.addEventListener('abort', abort);
      request.on('close', () => signal.removeEventListener('abort', abort));
      request.on('timeout', () => {
        if (agent && request.socket?.connecting)
          fail(Object.assign(new Error('connection timed out'), { code: 'ERR_SOCKET_CONNECTION_TIMEOUT' }));
      });
      // Node.js otherwise closes the request on status 101 without a response or an error.
      request.on('upgrade', (_response, socket) => {
        socket.destroy();
        fail(new Error('unexpected protocol upgrade'));
      });
      request.on('error', fail).on('response', (response) => {
        const parts: Uint8Array[] = [];
        let bytesLeft = responseBytesMax(url);
        response.on('error', fail).on('data', (part: Uint8Array) => {
          bytesLeft -= part.length;
          if (bytesLeft < 0) fail(responseTooLarge(url));
          else parts.push(part);
        });
        response.on('end', () => {
          const status = response.statusCode ?? 0;
          resolve({ status, headers: flatHeaders(response.headers), bytes: concatAll(parts) });
        });
      });
      request.end(body);
    });
}
