// Read-only HTTP backend for nodes, mirrors and stores.
import { setTimeout as wait } from 'node:timers/promises';
import { httpRequest } from '../../core/base/http/http-client.ts';
import { type Transport } from '../../core/base/http/transport.ts';
import { backoffMs } from '../../core/base/retry.ts';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { type File, type Files } from '../storage/archive-files.ts';

export interface HttpFilesOptions {
  /** Base URLs without a trailing slash, in failover order. */
  readonly urls: readonly string[];
  readonly apiKey?: string | undefined;
  readonly fetch: Transport;
  readonly sleep?: ((ms: number) => Promise<void>) | undefined;
}

const ROUNDS = 5;
const BACKOFF = { initialMs: 200, maxMs: 10_000 };
const REQUEST_TIMEOUT_MS = 30_000;

export function openHttpFiles({ urls, apiKey, fetch, sleep = wait }: HttpFilesOptions): Files {
  const request = { apiKey, transport: fetch, timeoutMs: REQUEST_TIMEOUT_MS };
  let first = 0;

  /** Returns undefined for a missing file, and an error for an unavailable server. */
  async function sendRequest(url: string, path: string): Promise<File | undefined | QedError> {
    try {
      const { status, bytes } = await httpRequest(`${url}/${path}`, request);
      if (status === 200) return { bytes };
      if (status === 404 || status === 410) return undefined;
      const hint = status === 401 || status === 403 ? 'Pass an API key with --api-key.' : undefined;
      return new QedError(
        status === 401 ? 'unauthorized' : 'unreachable',
        `${url}/${path} returned status ${status}`,
        { hint },
      );
    } catch (cause) {
      const { message, hint } = cause instanceof QedError ? cause : { message: reasonOf(cause) };
      return new QedError('unreachable', message, { cause, hint });
    }
  }

  return {
    name: urls[0] ?? '',
    async get(path) {
      let last: QedError | undefined;
      for (let tries = 0; tries < ROUNDS * urls.length; tries++) {
        const response = await sendRequest(urls[first % urls.length]!, path);
        if (!(response instanceof QedError)) return response;
        last = response;
        first += 1;
        // A hint marks a wrong configuration, which another round would not correct.
        if (response.hint !== undefined && tries + 1 >= urls.length) break;
        if ((tries + 1) % urls.length === 0) await sleep(backoffMs(tries / urls.length, BACKOFF));
      }
      throw last ?? new QedError('unreachable', 'no URL of the log is known');
    },
    close: () => Promise.resolve(),
  };
}
