// Classifies the outcome of a request as success, retryable failure or permanent failure.
//
// A server-reported error never has kind `verification`, which is reserved for local verification.
import { fieldOf, fieldsOf } from '../../core/base/json.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import {
  errorTable,
  hasCode,
  isErrorCode,
  PROXY_FAILED,
  QedError,
  reasonOf,
  connectionHint,
} from '../../core/base/errors.ts';
import { decodeResponse } from '../../core/protocol/proofs/page-events.ts';
import { type TransportResponse } from './transport.ts';

export type AttemptResult = AttemptSuccess | Failure;

export interface AttemptSuccess {
  readonly kind: 'success';
  readonly response: TransportResponse;
  /** The parsed response. Undefined unless JSON was requested. */
  readonly json: unknown;
}

export interface Failure {
  /**
   * - `invalid`: every node would reject the request.
   * - `lost`: the request or its response did not arrive completely.
   * - `unavailable`: the node cannot serve the request now.
   * - `broken`: the node has a fault that is unlikely to clear soon.
   */
  readonly kind: 'invalid' | 'lost' | 'unavailable' | 'broken';
  readonly error: QedError;
  /** True if the request may have taken effect. */
  readonly maybeDone: boolean;
  /** The delay from the Retry-After header. */
  readonly retryAfterMs?: number;
  /** True for a rate limit. It applies to the caller, so the delay also holds for other nodes. */
  readonly isRateLimit?: boolean;
  readonly isTimeout?: boolean;
  /** The status of a permanent rejection. */
  readonly rejectedWith?: number;
}

const RETRY_AFTER_MAX_MS = 30_000;

export function classifyResponse(
  response: TransportResponse,
  url: string,
  isJson: boolean,
  isForGateway = false,
): AttemptResult {
  const { status } = response;
  if (status === 202 && !isForGateway) {
    // Do not set `maybeDone`, which advises a retry: nodes do not know a gateway's idempotency
    // keys.
    const hint =
      'If the endpoint is a gateway, it delivers the events. Sending them to a node logs them twice.';
    const error = new QedError('outcome-unknown', `${url} accepted the request without a proof`, { hint });
    return { kind: 'invalid', error, maybeDone: false };
  }
  if (status >= 200 && status < 300) {
    const json = isJson ? readJson(response) : undefined;
    if (isJson && json === undefined)
      return { kind: 'broken', error: notJson(response, url), maybeDone: true };
    return { kind: 'success', response, json };
  }
  const error = serverError(response, url);
  // The timeout of an unused connection can overlap the request, so the outcome is unknown.
  if (status === 408) return { kind: 'lost', error, maybeDone: true };
  if (status === 429 || status === 502 || status === 503 || status === 504) {
    // All other qed codes guarantee that the request had no effect. A proxy error does not.
    const maybeDone = error.code === 'outcome-unknown' || error.code === 'server-failed';
    const delayMs = retryAfterMs(response.headers['retry-after']);
    if (status === 429 && delayMs !== undefined)
      return { kind: 'unavailable', error, maybeDone, retryAfterMs: delayMs, isRateLimit: true };
    // An election takes about a second, but another node may already have the new leader.
    const shouldBackOff = delayMs !== undefined && error.code !== 'no-leader';
    return {
      kind: 'unavailable',
      error,
      maybeDone,
      ...(shouldBackOff ? { retryAfterMs: Math.min(delayMs, RETRY_AFTER_MAX_MS) } : {}),
    };
  }
  if (status >= 500) return { kind: 'broken', error, maybeDone: true };
  return { kind: 'invalid', error, maybeDone: false, rejectedWith: status };
}

/** True if an append failed because of its content, so that the same request can never succeed. */
export function isRejection(error: unknown): error is QedError {
  return hasCode(error, 'bad-request', 'body-too-large', 'batch-too-large', 'digest-malformed');
}

/** Parses Retry-After. Accepts only delay-seconds. An HTTP date would be subject to clock skew. */
export function retryAfterMs(text: string | undefined): number | undefined {
  if (text === undefined || !/^[0-9]{1,6}$/.test(text)) return undefined;
  return Number(text) * 1000;
}

/** Parses an error response. Codes of kind `verification` or `bug` become `server-failed`. */
function serverError(response: TransportResponse, url: string): QedError {
  const reported = readError(response.bytes);
  const where = `${url} returned ${response.status}`;
  if (reported === undefined && response.status === 413)
    return new QedError('body-too-large', `${where}: request body too large`, {
      hint: 'Send fewer events per request, or raise the body size limit of the proxy.',
    });
  if (reported === undefined)
    return new QedError(
      response.status === 404 ? 'not-found' : 'server-failed',
      `${where} without error details`,
    );
  const options = { hint: reported.hint, original: reported.original };
  const { kind } = errorTable[reported.code];
  if (kind === 'caller' || kind === 'unavailable')
    return new QedError(reported.code, reported.message, options);
  return new QedError('server-failed', `${where}: ${reported.code}: ${reported.message}`, options);
}

const MESSAGE_CHARS_MAX = 1_000;

function readError(bytes: Uint8Array) {
  const { code, message, hint, original } = fieldsOf(decodeJson(bytes));
  if (!isErrorCode(code) || typeof message !== 'string') return undefined;
  const { salt, occurredAt } = fieldsOf(original);
  const hasOriginal = code === 'key-reused' && typeof salt === 'string' && typeof occurredAt === 'string';
  return {
    code,
    message: printable(message),
    hint: typeof hint === 'string' ? printable(hint) : undefined,
    original: hasOriginal ? { salt, occurredAt } : undefined,
  };
}

/** Truncates untrusted text and strips control characters, for terminals and logs. */
function printable(text: string): string {
  return text.slice(0, MESSAGE_CHARS_MAX).replace(/\p{Control}/gu, ' ');
}

/** Parses the response's JSON. Undefined if the response is not JSON. */
export function readJson({ headers, bytes }: TransportResponse): unknown {
  return /^application\/json(?:;|$)/i.test((headers['content-type'] ?? '').trim())
    ? decodeResponse(bytes)
    : undefined;
}

function notJson({ headers }: TransportResponse, url: string): QedError {
  const type = printable(headers['content-type'] ?? '') || 'untyped';
  return new QedError('server-failed', `the response from ${url} is not JSON (content type: ${type})`, {
    hint: 'Check that this address is a qed server, and that no proxy alters its responses.',
  });
}

// Node.js network error codes that guarantee that the request was not sent.
const NEVER_SENT = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ERR_SOCKET_CONNECTION_TIMEOUT',
  'UND_ERR_CONNECT_TIMEOUT',
  PROXY_FAILED,
]);

/** Classifies a transport error. Any error but a QedError means that no response arrived. */
export function classifyFailure(cause: unknown, url: string, timedOut: boolean): Failure {
  // A transport checks its settings before it sends anything.
  if (cause instanceof QedError && cause.code === 'option-malformed')
    return { kind: 'invalid', error: cause, maybeDone: false };
  if (cause instanceof QedError) return { kind: 'broken', error: cause, maybeDone: true };
  const code = timedOut ? 'timed out' : (codeOf(cause) ?? codeOf(fieldOf(cause, 'cause')));
  const { origin } = new URL(url);
  const permanent = connectionHint(cause);
  const hint =
    code === 'ECONNREFUSED'
      ? 'Check that the server is running, or add other nodes as endpoints.'
      : 'Check the host and port, that the server is running, and whether it needs https://.';
  const error = timedOut
    ? new QedError('unreachable', `request to ${origin} ${code}`, {
        cause,
        hint:
          corsHint(url) ?? 'The node may be overloaded, or the cluster may have no leader. Run qed status.',
      })
    : new QedError('unreachable', `${origin} could not be reached: ${reasonOf(cause)}`, {
        cause,
        hint: permanent ?? corsHint(url) ?? hint,
      });
  if (permanent !== undefined) return { kind: 'broken', error, maybeDone: false };
  return { kind: 'lost', error, maybeDone: code === undefined || !NEVER_SENT.has(code), isTimeout: timedOut };
}

/**
 * A hint for a cross-origin request. Browsers do not distinguish a network failure from a CORS
 * rejection.
 */
function corsHint(url: string): string | undefined {
  const { location } = globalThis as { readonly location?: { readonly origin: string } };
  if (location === undefined || location.origin === new URL(url).origin) return undefined;
  // File and sandboxed pages have an opaque origin.
  const origin = location.origin === 'null' ? "'*'" : location.origin;
  return `Check that the node is running with --cors-origin ${origin}. Cross-origin pages can read, but cannot add events.`;
}

function codeOf(error: unknown): string | undefined {
  const code = fieldOf(error, 'code');
  return typeof code === 'string' ? code : undefined;
}
