// Client state shared by all calls: the connection, the verified head and the clock.
import { parseSignedSnapshot } from '../core/protocol/proofs/proof.ts';
import { canonicalJson } from '../core/crypto/canonical.ts';
import { originHeader } from '../core/protocol/origin-header.ts';
import { encodeHex, encodeUtf8, isUnicode } from '../core/crypto/encoding.ts';
import { hasCode, QedError } from '../core/base/errors.ts';
import { type ApiRequest, type Caller } from './transport/request-retry.ts';
import { toJsonValue } from '../core/protocol/json-value.ts';
import { type HeadSource, type VerifiedHead } from '../core/verify/live/verified-head.ts';
import { type VerifierSession } from '../core/verify/live/session.ts';
import { linearizableSession, headSource } from '../core/verify/live/accept-snapshot.ts';
import { createTenantResolver } from '../core/verify/live/tenant-keys.ts';
import { type SearchPrimitives } from '../core/search/verify/source.ts';

export interface Session extends VerifierSession {
  readonly caller: Caller;
  readonly primitives: SearchPrimitives;
  readonly random: (length: number) => Uint8Array;
  readonly sendPayloads: boolean;
}

/**
 * A session for the reads of an erasure or a setting. It shares the verified head, but has no
 * tenant, so that it can read inherited policies. The caller must judge the verdicts.
 */
export function readingSession(session: Session): Session {
  const resolveTenant = createTenantResolver(() => reading);
  const reading: Session = { ...session, tenant: undefined, allowIncomplete: true, resolveTenant };
  return reading;
}

/**
 * An event's payload. A string is encoded as UTF-8, and an object as canonical JSON (RFC 8785), so
 * field order does not affect the digest. `Date`, `toJSON` and `undefined` behave as in
 * `JSON.stringify`.
 */
export type Payload = Uint8Array | string | object;

export type IdempotencyKey = Uint8Array | string;

export const IDEMPOTENCY_KEY_BYTES = 16;
const KEY_TEXT_BYTES_MAX = 200;

/**
 * Sends a write with the headers that name the expected origin. If the node has another one, the
 * write is repeated once, provided that the trust file accepts the log. Not for requests that name
 * versions, which a recovery can reuse.
 */
export async function withOrigin<Result>(
  session: Session,
  until: number,
  send: (headers: Readonly<Record<string, string>>) => Promise<Result>,
): Promise<Result> {
  const { head } = session;
  if (!head) return send({});
  // Reporting a loss after the write would make a logged event look rejected.
  if (await head.isPast()) await acceptLatest(head, headSource(session, until));
  try {
    return await send(originHeader((await head.key()).name));
  } catch (error) {
    if (!hasCode(error, 'trust-outdated') || !session.trust?.next) throw error;
  }
  await acceptLatest(head, headSource(linearizableSession(session), until));
  return send(originHeader((await head.key()).name));
}

async function acceptLatest(head: VerifiedHead, source: HeadSource): Promise<void> {
  await head.accept(parseSignedSnapshot(await source.latest()), 0, source);
}

export function postBytes(path: string, body: Uint8Array, key: IdempotencyKey): ApiRequest {
  return post(path, 'application/octet-stream', body, key);
}

/** Builds a POST request. An idempotency key marks the request as a write. */
export function post(path: string, type: string, body: Uint8Array, key?: IdempotencyKey): ApiRequest {
  if (key === undefined) return { method: 'POST', path, headers: { 'content-type': type }, body };
  const headers = { 'content-type': type, 'idempotency-key': keyHeader(key) };
  return { method: 'POST', path, headers, body, isWrite: true };
}

/**
 * Formats the Idempotency-Key header. Binary keys are sent as hex. Strings are sent as UTF-8, one
 * header character per byte.
 */
function keyHeader(key: IdempotencyKey): string {
  if (typeof key !== 'string') {
    if (key.length === IDEMPOTENCY_KEY_BYTES) return encodeHex(key);
    throw new QedError('bad-request', `a binary idempotency key must be 16 bytes, not ${key.length}`);
  }
  const bytes = encodeUtf8(key);
  if (
    isUnicode(key) &&
    /^[^\p{Control}]+$/u.test(key) &&
    key.trim() === key &&
    bytes.length <= KEY_TEXT_BYTES_MAX
  )
    return String.fromCharCode(...bytes);
  throw new QedError(
    'bad-request',
    `an idempotency key must be 1 to ${KEY_TEXT_BYTES_MAX} bytes, without control characters or surrounding whitespace`,
  );
}

export function bytesOf(event: Payload): Uint8Array {
  if (event instanceof Uint8Array) return event;
  if (ArrayBuffer.isView(event)) return new Uint8Array(event.buffer, event.byteOffset, event.byteLength);
  if (typeof event !== 'string') return encodeUtf8(canonicalJson(toJsonValue(event)));
  if (isUnicode(event)) return encodeUtf8(event);
  throw new QedError('bad-request', 'the event is not valid Unicode: it contains a lone surrogate', {
    hint: 'Pass it as bytes instead.',
  });
}
