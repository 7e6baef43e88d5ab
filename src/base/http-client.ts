// Sends one HTTP request with a timeout and a response size limit. Never follows redirects, which
// could leak the API key. Node.js only: the SDK has its own browser-safe transport.
import http from 'node:http';
import https from 'node:https';
import { withTimeout } from './clock.ts';
import { QedError, reasonOf, connectionHint } from './errors.ts';
import { readLimited } from './read-limited.ts';

export interface HttpResponse {
  readonly status: number;
  readonly bytes: Uint8Array;
  /** This machine's address on the connection. Only the default transport reports it. */
  readonly localAddress?: string | undefined;
}

/** The SDK's transports implement this type. */
export type HttpTransport = (
  method: string,
  url: string,
  headers: Readonly<Record<string, string>>,
  body: Uint8Array | undefined,
  signal: AbortSignal,
) => Promise<HttpResponse>;

export interface HttpOptions {
  /** JSON to POST. Without it, the request is a GET. */
  readonly body?: string | Uint8Array | undefined;
  readonly apiKey?: string | undefined;
  /** The timeout for the whole response. Default: 10 s. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Attached to the `unreachable` error. */
  readonly hint?: string;
  /** Default: `directTransport()`. A request that leaves the cluster needs http/outbound.ts. */
  readonly transport?: HttpTransport;
}

export const RESPONSE_BYTES_MAX = 4 * 1024 * 1024;

/** Resolves for every status. Rejects with `unreachable` if no complete response arrives. */
export function httpRequest(url: string, options: HttpOptions = {}): Promise<HttpResponse> {
  const { apiKey, timeoutMs = 10_000, signal, transport = directTransport() } = options;
  const body = typeof options.body === 'string' ? Buffer.from(options.body) : options.body;
  const headers = {
    ...(body && { 'content-type': 'application/json' }),
    ...(apiKey !== undefined && { 'api-key': apiKey }),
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

/**
 * For peers and local processes: ignores proxies. Opens one connection per request, unless
 * `settings` has an agent.
 */
export function directTransport(
  settings: https.RequestOptions = {},
  read: typeof readLimited = readLimited,
): HttpTransport {
  return async (method, url, headers, body, signal) => {
    const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
      (url.startsWith('https:') ? https : http)
        .request(url, { agent: false, ...settings, method, headers, signal }, resolve)
        .on('error', reject)
        // Node.js otherwise closes the request on status 101 without a response or an error.
        .on('upgrade', (_response, socket) => {
          socket.destroy();
          reject(new Error('unexpected protocol upgrade'));
        })
        .end(body);
    });
    const { localAddress } = response.socket;
    const tooLarge = (): QedError =>
      new QedError('server-failed', `the response from ${new URL(url).origin} is too large`);
    const bytes = await read(response, RESPONSE_BYTES_MAX, tooLarge);
    // Without a Content-Length, an aborted body ends like a complete one.
    signal.throwIfAborted();
    return { status: response.statusCode ?? 0, bytes, localAddress };
  };
}
