// Posts one batch to a destination. It is delivered only if the destination has acknowledged all of
// it. No message has the path of the URL or the value of a header, which are often secrets.
import { STATUS_CODES, validateHeaderName, validateHeaderValue } from 'node:http';
import { unescape } from 'node:querystring';
import { withTimeout } from '../../core/base/clock.ts';
import { hasCode, PROXY_FAILED, PROXY_REFUSED, reasonOf, usage } from '../../core/base/errors.ts';
import { type HttpResponse } from '../../core/base/http/http-client.ts';
import { fieldOf } from '../../core/base/json.ts';
import { type Logger } from '../../core/base/logger.ts';
import { isTransientStatus } from '../../core/base/retry.ts';
import { concatAll, encodeUtf8 } from '../../core/crypto/encoding.ts';
import {
  createOutbound,
  LateRequestError,
  ResponseFloodError,
  type OutboundOptions,
} from '../../server/http-toolkit/outbound.ts';
import { checkProxyFor } from '../../server/http-toolkit/proxy-settings.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { CredentialSource } from './bucket/credential-source.ts';
import { type FeedBucket } from './bucket/settings.ts';
import { errorCodeIn, explainCode, generationOf, uploadRequest, type HttpRequest } from './bucket/upload.ts';
import { ndjsonLine } from './ndjson.ts';
import { OTLP } from './otlp.ts';
import { type Protocol } from './protocol.ts';
import { EXPIRED, type Refusal } from './schedule.ts';

/** A mistaken Retry-After must not stall a feed for days. */
const RETRY_AFTER_MS_MAX = 3_600_000;
const RESPONSE_BYTES_MAX = 64 * 1024;
/** The limit for all bytes of a response leaves room for its headers, and for reading ahead. */
const SOCKET_BYTES_MAX = 3 * RESPONSE_BYTES_MAX;
const REASON_CHARS_MAX = 300;
/** The limit for the URL and the headers together. */
const DESTINATION_CHARS_MAX = 16_384;
/** A response that has this many consecutive characters of a secret is not quoted. */
const SECRET_PART_CHARS = 8;
/** The errors of S3 whose HTTP status would suggest another kind. */
const S3_KINDS = new Map<string | undefined, Refusal['kind']>([
  ['SlowDown', 'throttled'],
  ['RequestTimeout', 'transient'],
]);

export const FORMATS = ['ndjson', 'otlp'] as const;

export const NDJSON: Protocol = {
  contentType: 'application/x-ndjson',
  encode: (match, checkpoint, names) => encodeUtf8(`${ndjsonLine(match, checkpoint, names)}\n`),
  join: concatAll,
  isRetryable: isTransientStatus,
  readAcknowledgement: () => ({ rejected: 0, reason: '' }),
};

export type Destination = HttpDestination | BucketDestination;

export interface BucketDestination extends FeedBucket {
  readonly kind: 'bucket';
  readonly protocol: Protocol;
}

export interface HttpDestination {
  readonly kind: 'stream';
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
): HttpDestination {
  if (!/^https?:\/\//.test(url) || !URL.canParse(url))
    throw usage('the destination is not an HTTP, HTTPS or s3:// URL');
  if (url.length + headers.flat().join('').length > DESTINATION_CHARS_MAX)
    throw usage(`the URL and the headers exceed ${DESTINATION_CHARS_MAX} characters`);
  checkProxyFor([url]);
  return {
    kind: 'stream',
    url,
    headers: Object.fromEntries(headers.map(readHeader)),
    protocol: format === 'otlp' ? OTLP : NDJSON,
  };
}

export function bucketDestination(
  bucket: FeedBucket,
  headers: readonly Header[],
  format: (typeof FORMATS)[number],
): BucketDestination {
  if (headers.length > 0 || format !== 'ndjson')
    throw usage('a bucket takes no headers, and only the format ndjson');
  return { kind: 'bucket', ...bucket, protocol: NDJSON };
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

export interface PosterOptions extends Pick<OutboundOptions, 'resolve' | 'env'> {
  readonly trust: TrustRoot;
  readonly logger: Logger;
}

export function createPoster(timeoutMs: number, { trust, logger, ...options }: PosterOptions): Poster {
  // Customers share hosts, so a limit per host would let some feeds block the others.
  const outbound = createOutbound({
    ...options,
    read: readStart,
    socketBytesMax: SOCKET_BYTES_MAX,
    connections: 0,
  });
  const credentials = new CredentialSource(timeoutMs, logger);

  function send(
    { method, url, headers, body }: HttpRequest,
    freshUntil: number,
    signal: AbortSignal,
    reader: ResponseReader,
  ): Promise<Answer> {
    return withTimeout(timeoutMs, signal, async (timeout) => {
      try {
        return reader.answer(await outbound.transport(method, url, headers, body, timeout, freshUntil));
      } catch (error) {
        if (error instanceof LateRequestError) return { refusal: EXPIRED };
        if (error instanceof ResponseFloodError)
          return refuse('transient', 'sent a response that is too long');
        if (timeout.aborted) return refuse('transient', `did not respond within ${timeoutMs / 1000} s`);
        if (hasCode(error, 'forbidden')) return refuse('permanent', `is not allowed: ${reasonOf(error)}`);
        // The customers of a list are not to learn the address of the operator's proxy.
        if (options.resolve && [PROXY_FAILED, PROXY_REFUSED].includes(String(fieldOf(error, 'code'))))
          return refuse('transient', 'cannot be reached through the proxy');
        return refuse('transient', `cannot be reached${quote(reader.secrets, reasonOf(error))}`);
      }
    });
  }

  async function upload(to: BucketDestination, delivery: Delivery, signal: AbortSignal): Promise<Answer> {
    const { events, first, last, checkpoint, freshUntil } = delivery;
    const grant = await credentials.get(to.access, signal);
    if ('refusal' in grant) return grant;
    const object = {
      generation: generationOf(trust, checkpoint),
      first,
      last,
      lines: to.protocol.join(events),
    };
    const request = await uploadRequest(to, grant.credentials, object);
    const answer = await send(request, freshUntil, signal, {
      answer: answerOfBucket,
      secrets: { url: to.url, headers: {} },
    });
    if (answer.refusal?.kind === 'permanent') credentials.refused(to.access);
    return answer;
  }

  return {
    async post(to, delivery, signal) {
      const { events, freshUntil } = delivery;
      if (Date.now() > freshUntil) return { refusal: EXPIRED };
      if (to.kind === 'bucket') return upload(to, delivery, signal);
      const headers = { 'content-type': to.protocol.contentType, ...to.headers };
      const request = { method: 'POST', url: to.url, headers, body: to.protocol.join(events) } as const;
      return send(request, freshUntil, signal, {
        answer: (response) => answerOf(to, events.length, response),
        secrets: to,
      });
    },
    async close() {
      await Promise.all([outbound.close(), credentials.close()]);
    },
  };
}

interface ResponseReader {
  readonly answer: (response: HttpResponse) => Answer;
  /** The text that no message may repeat. */
  readonly secrets: Pick<HttpDestination, 'url' | 'headers'>;
}

function refuse(kind: Refusal['kind'], predicate: string, waitMs = 0): Answer {
  return { refusal: { kind, message: `The destination ${predicate}`, retryAfterMs: waitMs } };
}

const statusName = (status: number): string => `${status} ${STATUS_CODES[status] ?? ''}`.trim();

function answerOfBucket({ status, headers, bytes }: HttpResponse): Answer {
  // A web server at a mistaken endpoint could acknowledge every upload, and store none.
  if (status === 200)
    return headers['etag'] ? {} : refuse('permanent', 'sent no ETag. Check that the endpoint is an S3 API');
  const code = errorCodeIn(bytes);
  const kind = S3_KINDS.get(code) ?? kindOf(status, NDJSON);
  return refuse(kind, `returned ${statusName(status)}${explainCode(code)}`, retryAfterMs(headers));
}

function answerOf(to: HttpDestination, count: number, { status, headers, bytes }: HttpResponse): Answer {
  const { protocol } = to;
  if (status < 200 || status >= 300) {
    const reason =
      status < 400
        ? ', and redirects are not followed'
        : quote(to, protocol.readError?.(bytes) ?? new TextDecoder().decode(bytes));
    return refuse(kindOf(status, protocol), `returned ${statusName(status)}${reason}`, retryAfterMs(headers));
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
function quote({ url, headers }: ResponseReader['secrets'], text: string): string {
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
