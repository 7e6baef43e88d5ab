// Sends one HTTP request with a timeout and a response size limit. Never follows redirects, which
// could leak the API key. Node.js only.
import http from 'node:http';
import https from 'node:https';
import { withTimeout } from '../clock.ts';
import { QedError, reasonOf, connectionHint } from '../errors.ts';
import {
  flatHeaders,
  RESPONSE_BYTES_MAX,
  responseTooLarge,
  type Transport,
  type TransportResponse,
} from './transport.ts';

export interface HttpResponse extends TransportResponse {
  /** This machine's address on the connection. Only `directTransport` reports it. */
  readonly localAddress?: string | undefined;
}

export interface HttpOptions {
  /** JSON to POST. Without it, the request is a GET. */
  readonly body?: string | Uint8Array | undefined;
  readonly apiKey?: string | undefined;
  /** Further headers, in lower case. They can replace the content type. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The timeout for the whole response. Default: 10 s. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** The hint for the `unreachable` error. */
  readonly hint?: string;
  /**
   * The transport, by default `directTransport()`. A request that leaves the cluster needs the one
   * from http-toolkit/outbound.ts.
   */
  readonly transport?: Transport;
}

/**
 * Sends the request. Resolves for every HTTP status, and rejects with `unreachable` if no complete
 * response arrives.
 */
export function httpRequest(url: string, options: HttpOptions = {}): Promise<HttpResponse> {
  const { apiKey, timeoutMs = 10_000, signal, transport = directTransport() } = options;
  const body = typeof options.body === 'string' ? Buffer.from(options.body) : options.body;
  const headers = {
    ...(body && { 'content-type': 'application/json' }),
    ...(apiKey !== undefined && { 'api-key': apiKey }),
    ...options.headers,
  };
  return withTimeout(timeoutMs, signal, async (timeout) => {
    try {
      return await transport(body ? 'POST' : 'GET', url, headers, body, timeout);
    } catch (cause) {
      if (cause instanceof QedError) throw cause;
      const isTimeout = timeout.aborted && signal?.aborted !== true;
      const reason = isTimeout ? `no response within ${timeoutMs / 1000} s` : reasonOf(cause);
      const hint = connectionHint(cause) ?? options.hint;
      throw new QedError('unreachable', `cannot reach ${new URL(url).origin}: ${reason}`, { cause, hint });
    }
  });
}

/** Throws `server-failed` unless the status is 2xx. */
export function requireSuccess(server: string, { status, bytes }: HttpResponse): void {
  if (status >= 200 && status < 300) return;
  const body = new TextDecoder().decode(bytes.subarray(0, 300)).replace(/\p{Control}/gu, ' ');
  throw new QedError('server-failed', `${server} returned ${status}: ${body}`);
}

interface DirectOptions {
  /**
   * Connection pools, by protocol. An omitted protocol uses Node's global agent. Default: no
   * pooling.
   */
  readonly agents?: Partial<Record<'http' | 'https', http.Agent | false>>;
  readonly tls?: Pick<https.RequestOptions, 'ca' | 'rejectUnauthorized'>;
  /** The size limit of a response. Default: 4 MiB. */
  readonly bytesMax?: (url: string) => number;
}

/** The transport over `node:http`, for the SDK, peers and local processes. It ignores proxies. */
export function directTransport({
  agents = { http: false, https: false },
  tls,
  bytesMax = () => RESPONSE_BYTES_MAX,
}: DirectOptions = {}): Transport {
  return (method, url, headers, body, signal) =>
    new Promise<HttpResponse>((resolve, reject) => {
      signal.throwIfAborted();
      const target = new URL(url);
      const [protocol, agent] = target.protocol === 'https:' ? [https, agents.https] : [http, agents.http];
      const request = protocol.request(target, { method, headers, agent, ...tls });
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
        const { localAddress } = response.socket;
        const parts: Uint8Array[] = [];
        let bytesLeft = bytesMax(url);
        response.on('error', fail).on('data', (part: Uint8Array) => {
          bytesLeft -= part.length;
          if (bytesLeft < 0) fail(responseTooLarge(url, bytesMax(url)));
          else parts.push(part);
        });
        response.on('end', () => {
          const status = response.statusCode ?? 0;
          const bytes = new Uint8Array(Buffer.concat(parts));
          resolve({ status, headers: flatHeaders(response.headers), bytes, localAddress });
        });
      });
      request.end(body);
    });
}
