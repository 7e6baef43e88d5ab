// The transport of qed's own commands and agents: an undici connection pool with TLS settings.
// The package qed-client has no dependencies, and uses http-transport-node.ts instead.
import { Agent } from 'undici';
import { readLimited } from '../../base/read-limited.ts';
import { flatHeaders, responseBytesMax, responseTooLarge, type Transport } from './transport.ts';

export interface NodeTransport {
  readonly transport: Transport;
  /** Closes the keep-alive connections. */
  readonly close: () => Promise<void>;
}

export interface NodeTransportOptions {
  /** Maximum connections per server. Default: 16. */
  readonly connections?: number;
  /** In milliseconds; 0 leaves the limit to the request's signal. Default: five minutes. */
  readonly headersTimeout?: number;
  /** Trusted CA certificates in PEM. Default: Node's built-in roots. */
  readonly ca?: string | undefined;
  /**
   * Skips certificate verification. Proofs are still verified, but the API key can be intercepted.
   */
  readonly insecure?: boolean | undefined;
}

export function nodeTransport(options: NodeTransportOptions = {}): NodeTransport {
  const { connections = 16, headersTimeout = 300_000, ca, insecure } = options;
  const agent = new Agent({
    connections,
    headersTimeout,
    connect: { ...(ca === undefined ? {} : { ca }), rejectUnauthorized: insecure !== true },
  });
  return {
    async transport(method, url, headers, body, signal) {
      const { origin, pathname, search } = new URL(url);
      const request = { origin, path: pathname + search, method, headers, body: body ?? null, signal };
      const response = await agent.request(request);
      const bytes = await readLimited(response.body, responseBytesMax(url), () => responseTooLarge(url));
      return { status: response.statusCode, headers: flatHeaders(response.headers), bytes };
    },
    close: () => agent.close(),
  };
}
