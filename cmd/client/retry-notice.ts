// Reports connection failures to the user; the client otherwise retries silently until it times
// out.
import { classifyResponse, classifyFailure } from '../../src/client/transport/classify-response.ts';
import { type Transport } from '../../src/client/transport/transport.ts';

/** A request pending for this long counts as a failure. */
const SLOW_REQUEST_MS = 2_000;

export interface RetryNoticeOptions {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly notify: (text: string) => void;
}

/** Wraps a transport to print the cause and the timeout once, after every endpoint has failed. */
export function withRetryNotice(
  transport: Transport,
  { endpoints, timeoutMs, notify }: RetryNoticeOptions,
): Transport {
  const failed = new Set<string>();
  let isReported = false;
  const fail = (url: string, why: string): void => {
    failed.add(new URL(url).origin);
    if (isReported || endpoints.some((endpoint) => !failed.has(new URL(endpoint).origin))) return;
    isReported = true;
    notify(`${why}. Retrying for up to ${timeoutMs / 1000} s (--timeout).`);
  };
  return async (method, url, headers, body, signal) => {
    const { origin, searchParams } = new URL(url);
    // A node holds a long poll for the requested time while the log is idle.
    const slowMs = SLOW_REQUEST_MS + Number(searchParams.get('wait')) * 1000;
    const timer = setTimeout(() => fail(url, `${origin} has not responded for ${slowMs / 1000} s`), slowMs);
    try {
      const response = await transport(method, url, headers, body, signal);
      const verdict = classifyResponse(response, url, false);
      if (verdict.kind === 'success') failed.clear();
      if (verdict.kind === 'unavailable') fail(url, verdict.error.message);
      return response;
    } catch (error) {
      const failure = classifyFailure(error, url, false);
      // Aborts are not failures. A slow request was already reported by the timer.
      if (!signal.aborted && failure.kind === 'lost') fail(url, failure.error.message);
      throw error;
    } finally {
      clearTimeout(timer);
    }
  };
}
