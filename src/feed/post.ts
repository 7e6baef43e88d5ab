// Posts one batch to a destination. It is delivered only if the destination has acknowledged all of
// it. No message has the path of the URL or the value of a header, which are often secrets.
import { STATUS_CODES, validateHeaderName, validateHeaderValue } from 'node:http';
import { unescape } from 'node:querystring';
import { withTimeout } from '../base/clock.ts';
import { hasCode, PROXY_FAILED, PROXY_REFUSED, reasonOf, usage } from '../base/errors.ts';
import { type HttpResponse } from '../base/http/http-client.ts';
import { fieldOf } from '../base/json.ts';
import { isTransientStatus } from '../base/retry.ts';
import { concatAll, encodeUtf8 } from '../crypto/encoding.ts';
import { createOutbound, type OutboundOptions } from '../http/outbound.ts';
import { checkProxyFor } from '../http/proxy-settings.ts';
import { ndjsonLine } from './ndjson.ts';
import { OTLP } from './otlp.ts';
import { type Protocol } from './protocol.ts';
import { EXPIRED, type Refusal } from './schedule.ts';

/** A mistaken Retry-After must not stall a feed for days. */
const RETRY_AFTER_MS_MAX = 3_600_000;
const RESPONSE_BYTES_MAX = 64 * 1024;
const REASON_CHARS_MAX = 300;
/** The limit for the URL and the headers together. */
const DESTINATION_CHARS_MAX = 16_384;
/** A response that has this many consecutive characters of a secret is not quoted. */
const SECRET_PART_CHARS = 8;

export const FORMATS = ['ndjson', 'otlp'] as const;

export const NDJSON: Protocol = {
  contentType: 'application/x-ndjson',
  encode: (match, checkpoint) => encodeUtf8(`${ndjsonLine(match, checkpoint)}\n`),
  join: concatAll,
  isRetryable: isTransientStatus,
  readAcknowledgement: () => ({ rejected: 0, reason: '' }),
};

export interface Destination {
  readonly url: string;
  /** The names are in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly protocol: Protocol;
}

type Header = readonly [name: string, value: string];

export function readDestination(
  url: string,
  headers: readonly Header[],
  format: (typeof FORMATS)[number],
): Destination {
  if (!/^https?:\/\//.test(url) || !URL.canParse(url))
    throw usage('the destination is not an HTTP or HTTPS URL');
  if (url.length + headers.flat().join('').length > DESTINATION_CHARS_MAX)
    throw usage(`the URL and the headers exceed ${DESTINATION_CHARS_MAX} characters`);
  checkProxyFor([url]);
  return {
    url,
    headers: Object.fromEntries(headers.map(readHeader)),
    protocol: format === 'otlp' ? OTLP : NDJSON,
  };
}

function readHeader([name, value]: Header, index: number): Header {
  try {
    validateHeaderName(name);
  } catch {
    throw usage(`header ${index + 1} is not of the form "Name: value"`);
  }
  try {
    validateHeaderValue(name, value.trim());
  } catch {
    throw usage(`the value of header ${index + 1} has a line break, or another character that HTTP forbids`);
  }
  // A wrong length would truncate batches that the destination then acknowledges.
  if (/^(?:content-length|transfer-encoding|upgrade|expect|keep-alive)$/i.test(name))
    throw usage(`cannot set the header ${name}`);
  return [name.toLowerCase(), value.trim()];
}

/** Without a refusal, the batch is delivered. */
export interface Answer {
  readonly refusal?: Refusal;
  readonly warning?: string;
}

/** The content of one request. */
export interface Delivery {
  readonly events: readonly Uint8Array[];
  /** The versions of the first and the last event. */
  readonly first: number;
  readonly last: number;
  /** The checkpoint that covers the events. */
  readonly checkpoint: string | undefined;
  /** The request must not start after this time. The answer is then `EXPIRED`. */
  readonly freshUntil: number;
}

export interface Poster {
  /** Makes one attempt with the encoded events. Never rejects, and waits for no other request. */
  readonly post: (to: Destination, delivery: Delivery, signal: AbortSignal) => Promise<Answer>;
  readonly close: () => Promise<void>;
}

export function createPoster(
  timeoutMs: number,
  options: Pick<OutboundOptions, 'resolve' | 'env'> = {},
): Poster {
  // Customers share hosts, so a limit per host would let some feeds block the others.
  const { transport, close } = createOutbound({ ...options, read: readStart, connections: 0 });
  const post: Poster['post'] = (to, { events, freshUntil }, signal) =>
    withTimeout(timeoutMs, signal, async (timeout) => {
      if (Date.now() > freshUntil) return { refusal: EXPIRED };
      const headers = { 'content-type': to.protocol.contentType, ...to.headers };
      try {
        return answerOf(
          to,
          events.length,
          await transport('POST', to.url, headers, to.protocol.join(events), timeout),
        );
      } catch (error) {
        if (timeout.aborted) return refuse('transient', `did not respond within ${timeoutMs / 1000} s`);
        if (hasCode(error, 'forbidden')) return refuse('permanent', `is not allowed: ${reasonOf(error)}`);
        // The customers of a list are not to learn the address of the operator's proxy.
        if (options.resolve && [PROXY_FAILED, PROXY_REFUSED].includes(String(fieldOf(error, 'code'))))
          return refuse('transient', 'cannot be reached through the proxy');
        return refuse('transient', `cannot be reached${quote(to, reasonOf(error))}`);
      }
    });
  return { post, close };
}

function refuse(kind: Refusal['kind'], predicate: string, waitMs = 0): Answer {
  return { refusal: { kind, message: `The destination ${predicate}`, retryAfterMs: waitMs } };
}

function answerOf(to: Destination, count: number, { status, headers, bytes }: HttpResponse): Answer {
  const { protocol } = to;
  if (status < 200 || status >= 300) {
    const reason =
      status < 400
        ? ', and redirects are not followed'
        : quote(to, protocol.readError?.(bytes) ?? new TextDecoder().decode(bytes));
    const name = `${status} ${STATUS_CODES[status] ?? ''}`.trim();
    return refuse(kindOf(status, protocol), `returned ${name}${reason}`, retryAfterMs(headers));
  }
  const acknowledgement = protocol.readAcknowledgement(bytes);
  if (!acknowledgement)
    return refuse('permanent', 'sent no OTLP response. The URL of an OTLP receiver usually ends in /v1/logs');
  const { rejected, reason } = acknowledgement;
  if (rejected !== 0)
    return refuse('permanent', `rejected ${rejected} of ${count} events${quote(to, reason)}`);
  return reason === ''
    ? {}
    : { warning: `The destination accepted the events with a warning${quote(to, reason)}` };
}

function kindOf(status: number, protocol: Protocol): Refusal['kind'] {
  if (status === 413) return 'too-large';
  if (status === 429) return 'throttled';
  return protocol.isRetryable(status) ? 'transient' : 'permanent';
}

/** Returns a colon and the start of the text, or nothing if it repeats part of a secret. */
function quote({ url, headers }: Destination, text: string): string {
  const { username, password, pathname, search } = new URL(url);
  const login =
    username + password === '' ? '' : Buffer.from(unescape(`${username}:${password}`)).toString('base64');
  const inUrl = [username, password, pathname.slice(1), search.slice(1)];
  const inHeaders = Object.values(headers).flatMap((value) => [value, ...loginIn(value)]);
  const secrets = [...inHeaders, login, ...inUrl, ...inUrl.map((part) => unescape(part))];
  const start = text.slice(0, REASON_CHARS_MAX + SECRET_PART_CHARS).toLowerCase();
  for (const word of secrets.join(' ').toLowerCase().match(/\S+/g) ?? [])
    for (let at = 0; at <= Math.max(0, word.length - SECRET_PART_CHARS); at++)
      if (start.includes(word.slice(at, at + SECRET_PART_CHARS))) return '';
  const shown = text
    .slice(0, REASON_CHARS_MAX)
    .replace(/\p{Control}/gu, ' ')
    .trim();
  return shown === '' ? '' : `: ${shown}`;
}

/** The user and the password of basic authentication, which a destination sees decoded. */
function loginIn(header: string): readonly string[] {
  const [, encoded = ''] = /^basic +(.+)/i.exec(header) ?? [];
  return Buffer.from(encoded, 'base64').toString().split(':');
}

/** Seconds, or a date, which is compared with the receiver's own clock if possible. */
function retryAfterMs({ 'retry-after': value = '', date = '' }: HttpResponse['headers'] = {}): number {
  const delayMs = /^\d+$/.test(value)
    ? Number(value) * 1000
    : Date.parse(value) - (Date.parse(date) || Date.now());
  return Math.min(delayMs || 0, RETRY_AFTER_MS_MAX);
}

/** Closes the connection after the start of a long response, which might never end. */
async function readStart(body: AsyncIterable<unknown>): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of body) {
    if (!(part instanceof Uint8Array)) continue;
    parts.push(part);
    length += part.length;
    if (length >= RESPONSE_BYTES_MAX) break;
  }
  return concatAll(parts);
}
