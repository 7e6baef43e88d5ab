// The SDK's connection pools on Node.js. They take a fraction of the CPU time of `fetch`, and idle
// connections do not keep the process alive.
import http from 'node:http';
import https from 'node:https';
import { createSecureContext } from 'node:tls';
import { directTransport } from '../../core/base/http/http-client.ts';
import { responseBytesMax, type Transport } from './transport.ts';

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

/** The timeout for connecting and for idle connections. A request is limited only by its signal. */
const SOCKET_TIMEOUT_MS = 10_000;

/** The transport that uses Node's global agents. */
export const httpTransport = directTransport({ agents: {}, bytesMax: responseBytesMax });

/** Creates a transport with its own connection pool and TLS settings. */
export function nodeTransport({ connections = 16, ca, insecure }: NodeTransportOptions = {}): NodeTransport {
  const pool = { keepAlive: true, maxSockets: connections, timeout: SOCKET_TIMEOUT_MS };
  // Share one context: given `ca` directly, each connection would parse all certificates again, and
  // keep a copy.
  const secureContext = ca === undefined ? undefined : createSecureContext({ ca });
  const agents = {
    http: new http.Agent(pool),
    https: new https.Agent({ ...pool, secureContext, rejectUnauthorized: insecure !== true }),
  };
  return {
    transport: directTransport({ agents, bytesMax: responseBytesMax }),
    close() {
      agents.http.destroy();
      agents.https.destroy();
      return Promise.resolve();
    },
  };
}
