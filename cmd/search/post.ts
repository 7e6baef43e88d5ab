// Posts NDJSON batches to a receiver, one at a time.
import { validateHeaderName, validateHeaderValue } from 'node:http';
import { QedError, usage } from '../../src/base/errors.ts';
import {
  directTransport,
  httpRequest,
  requireSuccess,
  type HttpTransport,
} from '../../src/base/http-client.ts';
import { backoffMs, isTransientStatus } from '../../src/base/retry.ts';
import { sleep } from '../../src/base/sleep.ts';
import { type Deliver } from './batches.ts';

const BACKOFF = { initialMs: 100, maxMs: 30_000 };

export interface PostOptions {
  readonly url: string;
  /** Each is `Name: value`. */
  readonly headers: readonly string[];
  readonly timeoutMs: number;
  /** Called before each retry. */
  readonly onError: (error: QedError) => void;
}

/** Retries temporary failures indefinitely. Errors omit the path and headers (secrets). */
export function createPoster({ url, headers, timeoutMs, onError }: PostOptions): Deliver {
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) throw usage('the receiver is not an HTTP URL');
  const all = { 'content-type': 'application/x-ndjson', ...Object.fromEntries(headers.map(parseHeader)) };
  const direct = directTransport({}, readFirstPart);
  const transport: HttpTransport = (method, to, _, body, signal) => direct(method, to, all, body, signal);
  return async function deliver(lines): Promise<void> {
    const body = `${lines.join('\n')}\n`;
    for (let attempt = 0; ; attempt++) {
      let status: number | undefined;
      try {
        const response = await httpRequest(url, { body, timeoutMs, transport });
        ({ status } = response);
        if (status === 413 && lines.length > 1) break;
        requireSuccess(new URL(url).origin, response);
        return;
      } catch (error) {
        if (!(error instanceof QedError) || !isTemporary(status)) throw error;
        onError(error);
      }
      await sleep(backoffMs(attempt, BACKOFF, Math.random));
    }
    const half = Math.ceil(lines.length / 2);
    await deliver(lines.slice(0, half));
    await deliver(lines.slice(half));
  };
}

/** Keeps the start for error messages. Reads on, because an aborted response is not a receipt. */
async function readFirstPart(body: AsyncIterable<unknown>): Promise<Uint8Array> {
  let first: Uint8Array | undefined;
  for await (const part of body) if (part instanceof Uint8Array) first ??= part;
  return first ?? new Uint8Array(0);
}

function isTemporary(status: number | undefined): boolean {
  return status === undefined || isTransientStatus(status);
}

function parseHeader(text: string, index: number): [string, string] {
  const [, name = '', value = ''] = /^([^:]*):(.*)$/.exec(text) ?? [];
  try {
    validateHeaderName(name);
    validateHeaderValue(name, value);
  } catch {
    throw usage(`header ${index + 1} is not of the form "Name: value"`);
  }
  // A wrong length would truncate batches that the receiver then acknowledges.
  if (/^(?:content-length|transfer-encoding)$/i.test(name)) throw usage(`cannot set the header ${name}`);
  return [name.toLowerCase(), value.trim()];
}
