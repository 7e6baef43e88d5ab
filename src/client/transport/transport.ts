// A transport sends one HTTP request and returns the response as bytes. The layers above it are
// platform-independent. transport-node.ts has faster implementations for Node.js.
import { concatAll } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';

export interface TransportResponse {
  readonly status: number;
  /** The names are in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly bytes: Uint8Array;
}

/**
 * Rejects if no complete response arrives. A QedError is propagated; any other error is treated as
 * a network failure.
 *
 * Must not follow redirects, which could leak the API key. Reads at most `responseBytesMax`.
 */
export type Transport = (
  method: string,
  url: string,
  headers: Readonly<Record<string, string>>,
  body: Uint8Array | undefined,
  signal: AbortSignal,
) => Promise<TransportResponse>;

export const RESPONSE_BYTES_MAX = 4 * 1024 * 1024;
/** Covers the receipt of 10,000 events with the most labels that rules can derive. */
const BULK_RECEIPT_BYTES_MAX = 128 * 1024 * 1024;
/** A chunk may end with a 1 MiB payload that each of 15 label rules repeats in its label names. */
const PAYLOAD_CHUNK_BYTES_MAX = 20 * 1024 * 1024;

export function responseBytesMax(url: string): number {
  if (url.includes('/events/bulk')) return BULK_RECEIPT_BYTES_MAX;
  return url.includes('/private/payloads/') ? PAYLOAD_CHUNK_BYTES_MAX : RESPONSE_BYTES_MAX;
}

export function fetchTransport(fetchWith: typeof fetch = fetch): Transport {
  return async (method, url, headers, body, signal) => {
    const content = body === undefined ? {} : { body: new Uint8Array(body) };
    const response = await fetchWith(url, { method, headers, ...content, signal, redirect: 'manual' });
    return {
      status: response.status,
      headers: Object.fromEntries(response.headers.entries()),
      bytes: await readAll(response.body, url),
    };
  };
}

async function readAll(body: ReadableStream<Uint8Array> | null, url: string): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  if (body === null) return new Uint8Array(0);
  const reader = body.getReader();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return concatAll(parts);
    length += value.length;
    if (length > responseBytesMax(url)) {
      await reader.cancel();
      throw responseTooLarge(url);
    }
    parts.push(value);
  }
}

export function responseTooLarge(url: string): QedError {
  return new QedError(
    'server-failed',
    `the response from ${url} has more than ${responseBytesMax(url)} bytes`,
  );
}

export function flatHeaders(
  headers: Readonly<Record<string, string | string[] | undefined>>,
): Record<string, string> {
  const one = (value: string | string[] | undefined): string =>
    typeof value === 'string' ? value : (value ?? []).join(', ');
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, one(value)]));
}
