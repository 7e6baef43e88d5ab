// Posts batches to a receiver, one at a time. A batch is delivered only if the receiver has
// acknowledged all of it.
import { validateHeaderName, validateHeaderValue } from 'node:http';
import { describeVersions } from '../base/describe-versions.ts';
import { QedError, usage } from '../base/errors.ts';
import { httpRequest, type HttpResponse } from '../base/http/http-client.ts';
import { backoffMs, isTransientStatus } from '../base/retry.ts';
import { sleep as defaultSleep } from '../base/sleep.ts';
import { type Match } from '../search/verify/match.ts';
import { concatAll, encodeUtf8 } from '../crypto/encoding.ts';
import { createOutbound } from '../http/outbound.ts';
import { checkProxyFor } from '../http/proxy-settings.ts';
import { type Receiver } from './batches.ts';
import { ndjsonLine } from './ndjson.ts';

const BACKOFF = { initialMs: 100, maxMs: 30_000 };
/** A mistaken Retry-After must not stall a feed for days. */
const RETRY_AFTER_MS_MAX = 3_600_000;
const RESPONSE_BYTES_MAX = 1024 * 1024;
const REASON_CHARS_MAX = 300;

/** What differs between the formats of --post. */
export interface Protocol {
  readonly contentType: string;
  readonly encode: (match: Match, checkpoint?: string) => Uint8Array;
  /** The request body for encoded matches. */
  readonly join: (parts: readonly Uint8Array[]) => Uint8Array;
  readonly isRetryable: (status: number) => boolean;
  /** Reads the body of a 2xx response. Undefined if it is not a response of this protocol. */
  readonly readAcknowledgement: (body: Uint8Array) => Acknowledgement | undefined;
  /** The message of an error response, unless its body is text. */
  readonly readError?: (body: Uint8Array) => string | undefined;
}

export interface Acknowledgement {
  /** How many events the receiver did not accept. */
  readonly rejected: number;
  /** Without rejected events, a warning or empty. */
  readonly reason: string;
}

export const NDJSON: Protocol = {
  contentType: 'application/x-ndjson',
  encode: (match, checkpoint) => encodeUtf8(`${ndjsonLine(match, checkpoint)}\n`),
  join: concatAll,
  isRetryable: isTransientStatus,
  readAcknowledgement: () => ({ rejected: 0, reason: '' }),
};

export interface PostOptions {
  readonly url: string;
  readonly protocol: Protocol;
  /** The HTTP headers, each as `Name: value`. */
  readonly headers: readonly string[];
  readonly timeoutMs: number;
  /** Called before each retry. */
  readonly onError: (error: QedError) => void;
  /** Called when the receiver's warning changes. */
  readonly onWarning: (message: string) => void;
  readonly sleep?: (milliseconds: number) => Promise<void>;
}

export interface Encoded {
  readonly version: number;
  readonly bytes: Uint8Array;
}

export interface Poster extends Receiver<Encoded> {
  readonly encode: (match: Match, checkpoint?: string) => Encoded;
}

/** Retries temporary failures indefinitely. Errors omit the path and headers (secrets). */
export function createPoster(options: PostOptions): Poster {
  const { url, protocol, timeoutMs, onError, onWarning, sleep = defaultSleep } = options;
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) throw usage('the receiver is not an HTTP URL');
  checkProxyFor([url]);
  const { origin } = new URL(url);
  const given = Object.fromEntries(options.headers.map(parseHeader));
  const headers = { 'content-type': protocol.contentType, ...given };
  const { transport } = createOutbound({ read: readStart });
  let warning = '';

  /** Undefined if no response arrived. */
  async function post(body: Uint8Array): Promise<HttpResponse | undefined> {
    try {
      return await httpRequest(url, { body, headers, timeoutMs, transport });
    } catch (error) {
      if (!(error instanceof QedError)) throw error;
      onError(error);
      return undefined;
    }
  }

  async function deliver(batch: readonly Encoded[]): Promise<void> {
    const body = protocol.join(batch.map(({ bytes }) => bytes));
    for (let attempt = 0; ; attempt++) {
      const response = await post(body);
      if (response) {
        const { status, bytes } = response;
        if (status >= 200 && status < 300) {
          requireAccepted(batch, bytes);
          return;
        }
        if (status === 413 && batch.length > 1) break;
        const reason = printable(protocol.readError?.(bytes) ?? new TextDecoder().decode(bytes));
        const message = `${origin} returned ${status}: ${reason}`;
        if (!protocol.isRetryable(status)) throw refusal(message, batch);
        onError(new QedError('server-failed', message));
      }
      await sleep(Math.max(backoffMs(attempt, BACKOFF, Math.random), retryAfterMs(response?.headers)));
    }
    const half = Math.ceil(batch.length / 2);
    await deliver(batch.slice(0, half));
    await deliver(batch.slice(half));
  }

  /** A partial success does not say which events were rejected, and OTLP forbids retrying it. */
  function requireAccepted(batch: readonly Encoded[], body: Uint8Array): void {
    const acknowledgement = protocol.readAcknowledgement(body);
    if (!acknowledgement)
      throw new QedError('server-failed', `cannot confirm the delivery: ${origin} sent no OTLP response`, {
        hint: 'Check the URL. That of an OTLP/HTTP receiver usually ends in /v1/logs.',
      });
    const { rejected } = acknowledgement;
    const reason = printable(acknowledgement.reason);
    if (rejected !== 0)
      throw refusal(
        `${origin} rejected ${rejected} of ${batch.length} events: ${reason || 'no reason given'}`,
        batch,
      );
    if (reason !== '' && reason !== warning)
      onWarning(`${origin} accepted the events with a warning: ${reason}`);
    warning = reason;
  }

  return {
    encode: (match, checkpoint) => ({ version: match.version, bytes: protocol.encode(match, checkpoint) }),
    bytesOf: ({ bytes }) => bytes.length,
    deliver,
  };
}

function refusal(message: string, batch: readonly Encoded[]): QedError {
  const [first, last] = [batch[0]!.version, batch.at(-1)!.version];
  return new QedError('server-failed', message, {
    hint:
      `The batch with ${describeVersions(first, last)} does not count as delivered. Remove the cause and run the feed again. ` +
      `To skip the batch, use --since ${last + 1} with a new cursor.`,
  });
}

function printable(text: string): string {
  return text.slice(0, REASON_CHARS_MAX).replace(/\p{Control}/gu, ' ');
}

/** Seconds, or a date, which is compared with the receiver's own clock if possible. */
function retryAfterMs({ 'retry-after': value = '', date = '' }: HttpResponse['headers'] = {}): number {
  const delayMs = /^\d+$/.test(value)
    ? Number(value) * 1000
    : Date.parse(value) - (Date.parse(date) || Date.now());
  return Math.min(delayMs || 0, RETRY_AFTER_MS_MAX);
}

/** Keeps only the start. Reads on, because an aborted response is not a receipt. */
async function readStart(body: AsyncIterable<unknown>): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of body) {
    if (!(part instanceof Uint8Array) || length >= RESPONSE_BYTES_MAX) continue;
    parts.push(part);
    length += part.length;
  }
  return concatAll(parts);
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
