// A transport sends one HTTP request and returns the response as bytes. The layers above it are
// platform-independent.
import { QedError } from '../errors.ts';

export interface TransportResponse {
  readonly status: number;
  /** The response headers, with names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly bytes: Uint8Array;
}

/**
 * Sends one request. Rejects if no complete response arrives. A QedError is propagated; any other
 * error is treated as a network failure.
 *
 * Must not follow redirects, which could leak the API key. Must limit the size of the response.
 */
export type Transport = (
  method: string,
  url: string,
  headers: Readonly<Record<string, string>>,
  body: Uint8Array | undefined,
  signal: AbortSignal,
) => Promise<TransportResponse>;

export const RESPONSE_BYTES_MAX = 4 * 1024 * 1024;

/** The error for an oversized response. Its message omits the URL's path, which may be a secret. */
export function responseTooLarge(url: string, bytesMax: number): QedError {
  const { origin } = new URL(url);
  return new QedError('server-failed', `the response from ${origin} is too large: over ${bytesMax} bytes`);
}

export function flatHeaders(
  headers: Readonly<Record<string, string | string[] | undefined>>,
): Record<string, string> {
  const one = (value: string | string[] | undefined): string =>
    typeof value === 'string' ? value : (value ?? []).join(', ');
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, one(value)]));
}
