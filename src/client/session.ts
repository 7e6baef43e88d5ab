// Client state shared by all calls: the connection, the verified head and the clock.
import { fieldOf } from '../base/json.ts';
import { backoffMs } from '../base/retry.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { type Primitives } from '../protocol/proofs/verify.ts';
import { canonicalJson } from '../crypto/canonical.ts';
import { originHeader } from '../protocol/origin-header.ts';
import { type TrustRoot } from '../verify/trust.ts';
import { encodeHex, encodeUtf8, isUnicode } from '../crypto/encoding.ts';
import { hasCode, QedError, reasonOf } from '../base/errors.ts';
import { type ApiRequest, type Caller } from './transport/request-retry.ts';
import { passed, QUORUM_CHECK, signatureCheck, type Check } from '../verify/checks.ts';
import { type HoldStarts, type TenantReference } from '../verify/queries/query.ts';
import { type ScanBlocks } from './search/scan/block-scan.ts';
import { toJsonValue } from '../protocol/json-value.ts';
import { rolledBack, type HeadSource, type VerifiedHead, isSameState, type Prefix } from './verified-head.ts';
import { PUBLISHED_MAX, type Quorum, type QuorumTracker } from './witness-quorum.ts';
import { type Tenant, type TenantKey } from '../protocol/tenant.ts';

export interface ClientPrimitives extends Primitives {
  /** Inflates and hashes the blocks of a search. Default: portable code, with `hash`. */
  readonly scanBlocks?: ScanBlocks | undefined;
}

export interface Session {
  readonly caller: Caller;
  /** Tracks the newest verified snapshot. Undefined if verification is disabled. */
  readonly head: VerifiedHead | undefined;
  readonly trust: TrustRoot | undefined;
  /** Tracks what the witnesses have cosigned. Undefined without a policy. */
  readonly quorumTracker: QuorumTracker | undefined;
  /** Maximum age of the latest snapshot: by quorum time with a policy, else by the log's clock. */
  readonly maxAgeMs: number | undefined;
  readonly primitives: ClientPrimitives;
  readonly now: () => number;
  readonly random: (length: number) => Uint8Array;
  readonly sleep: (milliseconds: number, signal?: AbortSignal) => Promise<void>;
  readonly defer: (task: () => void) => void;
  readonly deadlineMs: number;
  readonly sendEvents: boolean;
  readonly allowIncomplete: boolean;
  /** The credential name that receipts must show. */
  readonly writer: string | undefined;
  readonly payloadsAsOf: Date | undefined;
  /** The scope of the viewer token, if the client has one: a tenant, or one label in it. */
  readonly token: { readonly label: string | undefined } | undefined;
  /** True for a viewer token or a tenant's key. They may read chains, but not list versions. */
  readonly isBound: boolean;
  /** The tenant of calls that name none. */
  readonly tenant: TenantOption | undefined;
  /**
   * Returns the tenant with its key: the caller's, or one derived from the proven secret. A restore
   * can replace that secret. This client would notice the conflict with its head, but another would
   * prove false absences, so a key that is passed on needs `refetch`.
   */
  readonly resolveTenant: (
    tenant?: TenantOption | null,
    options?: { readonly refetch: boolean },
  ) => Promise<Tenant | undefined>;
  /** The legal holds in a snapshot. Undefined for a label token, which may not read policies. */
  readonly readHolds:
    | ((
        tenants: readonly TenantReference[],
        pinned: AcceptedSnapshot,
        signal: AbortSignal | undefined,
      ) => Promise<HoldStarts>)
    | undefined;
}

/** A name requires an unbound credential, which can fetch the tenant secret. */
export type TenantOption = string | TenantKey;

/** JavaScript callers are not type-checked, and any other value would select the default tenant. */
export function tenantName(tenant: TenantOption | undefined): string | undefined {
  if (tenant === undefined || typeof tenant === 'string') return tenant;
  const name = fieldOf(tenant, 'name');
  if (typeof name === 'string' && ArrayBuffer.isView(fieldOf(tenant, 'key'))) return name;
  throw new QedError('bad-request', 'a tenant must be one name, as a string, or { name, key }');
}

export interface ReadScope {
  /**
   * `null` is the default tenant. Default: the tenant of the client or its credential. Without
   * either, a log with tenants requires it.
   */
  readonly tenant?: TenantOption | null;
}

/** The tenant of a read; undefined for the default tenant, which a call names with `null`. */
export function selectTenant(
  session: Pick<Session, 'tenant'>,
  given: TenantOption | null | undefined,
): TenantOption | undefined {
  if (given !== null) return given ?? session.tenant;
  if (session.tenant === undefined) return undefined;
  throw new QedError('bad-request', 'cannot read the default tenant: the client has a named tenant');
}

/** Strings are encoded as UTF-8. */
export type Event = Uint8Array | string;

/**
 * Objects are encoded as canonical JSON (RFC 8785), so field order does not affect the digest.
 * `Date`, `toJSON` and `undefined` behave as in `JSON.stringify`.
 */
export type Content = Event | object;

export type IdempotencyKey = Uint8Array | string;

export const IDEMPOTENCY_KEY_BYTES = 16;
const KEY_TEXT_BYTES_MAX = 200;

/** Attempts before a stale response is reported as a rollback rather than replication lag. */
const ROLLBACK_TRIES = 5;
const ROLLBACK_BACKOFF = { initialMs: 50, maxMs: 5_000 };

/** The deadline for a call that starts now. */
export function deadline({ now, deadlineMs }: Session): number {
  return now() + deadlineMs;
}

/** Returns a session whose reads are linearizable, even if the client accepts stale ones. */
function linearizableSession(session: Session): Session {
  const { call, callJson } = session.caller;
  const caller: Caller = {
    ...session.caller,
    call: (request, until) => call({ ...request, stale: false }, until),
    callJson: (request, until) => callJson({ ...request, stale: false }, until),
  };
  return { ...session, caller };
}

/** The node reports an empty log, and no verified head contradicts it. */
export class EmptyLogError extends QedError {}

/**
 * Runs a request for the current state. The response must not be older than the head at the start
 * of the request, nor exceed the maximum age.
 *
 * A stale response may only be replication lag, so retries are linearizable and use other nodes.
 */
export async function notRolledBack<Result>(
  session: Session,
  send: (session: Session, since: number) => Promise<Result>,
): Promise<Result> {
  const since = (await session.head?.version()) ?? -1;
  for (let tries = 1; ; tries++) {
    try {
      return await send(tries === 1 ? session : linearizableSession(session), Math.max(since, 0));
    } catch (caught) {
      if (since < 0 && hasCode(caught, 'log-empty'))
        throw new EmptyLogError('log-empty', reasonOf(caught), { hint: 'Add an event first.' });
      const error = hasCode(caught, 'log-empty') ? rolledBack('no events', since) : caught;
      if (!mayBeLag(error) || tries === ROLLBACK_TRIES) throw error;
      session.caller.rotate();
      await session.sleep(backoffMs(tries - 1, ROLLBACK_BACKOFF));
    }
  }
}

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

function headSource(session: Session, until: number, known?: unknown): HeadSource {
  return {
    incremental: (start, end) =>
      fieldOf(known, 'start') === start && fieldOf(known, 'end') === end
        ? Promise.resolve(known)
        : fetchIncremental(session, start, end, until),
    latest: () => session.caller.callJson(get('/snapshots/latest'), until),
  };
}

export function mayBeLag(error: unknown): boolean {
  return hasCode(error, 'head-rollback', 'head-stale');
}

export interface AcceptedSnapshot {
  readonly signedSnapshot: SignedSnapshot;
  /** The same state or an extension of it, with the quorum that the policy requires. */
  readonly cosigned: SignedSnapshot | undefined;
  /** The same state or a prefix of it, whose quorum supplies the time. */
  readonly earlier?: SignedSnapshot | undefined;
  /** The checks that ran. */
  readonly checks: readonly Check[];
}

/** Parts of a response that can save the request for a consistency proof. */
interface Shortcuts {
  readonly prefix?: Prefix | undefined;
  /** An unverified incremental proof, used only if it has the versions that are needed. */
  readonly incremental?: unknown;
}

/**
 * Verifies a snapshot's signature, consistency with the head, witness quorum and age. Every
 * response passes through here. Does nothing without trust. `since` is -1 for historical queries.
 */
export async function acceptSnapshot(
  session: Session,
  signed: SignedSnapshot,
  since: number,
  until: number,
  { prefix, incremental }: Shortcuts = {},
): Promise<AcceptedSnapshot> {
  const { head, quorumTracker, caller, now } = session;
  if (!head) return { signedSnapshot: signed, cosigned: undefined, checks: [] };
  const source = headSource(session, until, incremental);
  const { key, size } = await head.accept(signed, since, source, prefix);
  const checks = [signatureCheck(key, size)];
  const quorum = await quorumTracker?.waitForQuorum(signed, {
    async published(version) {
      const path = `/snapshots?from=${version}&limit=${PUBLISHED_MAX}`;
      const list = readPublished(await caller.callJson(get(path), until));
      // A node without gossip lists only what it has published itself.
      if (list.length === 0) caller.rotate();
      return list;
    },
    accept: (one) => head.accept(one, -1, source),
    waitMs: until - now() - QUORUM_MARGIN_MS,
  });
  if (quorum) checks.push(QUORUM_CHECK);
  if (since >= 0) checks.push(...checkAge(session, signed, quorum ?? null));
  return { signedSnapshot: signed, cosigned: quorum?.cosigned, earlier: quorum?.earlier, checks };
}

/** Throws unless a further page is from the pinned snapshot. A fork yields evidence. */
export async function checkPinned(
  session: Session,
  received: SignedSnapshot,
  pinned: SignedSnapshot,
): Promise<void> {
  if (isSameState(received.snapshot, pinned.snapshot)) return;
  await acceptSnapshot(session, received, -1, deadline(session));
  throw new QedError(
    'query-mismatch',
    `the page is not from the pinned snapshot of version ${pinned.snapshot.version}`,
  );
}

/**
 * Stop waiting for a quorum this long before the deadline, so that the error reports missing
 * cosignatures rather than a timeout.
 */
const QUORUM_MARGIN_MS = 200;

function readPublished(json: unknown): readonly unknown[] {
  const list = fieldOf(json, 'snapshots');
  if (Array.isArray(list) && list.length <= PUBLISHED_MAX) return list;
  throw new QedError('server-failed', 'malformed response: expected a list of snapshots');
}

/**
 * With a policy only the quorum's time counts, because the log can date its entries as it likes.
 * The head of an idle log stays fresh, because it is cosigned again every few seconds.
 *
 * On a busy log, the first response often precedes every cosigned snapshot that the client knows.
 * `notRolledBack` then retries, and the snapshot that covered the first response dates the second.
 */
function checkAge(
  { maxAgeMs, now }: Session,
  { snapshot }: SignedSnapshot,
  quorum: Quorum | null,
): readonly Check[] {
  if (maxAgeMs === undefined) return [];
  const time = quorum === null ? snapshot.time : quorum.time && quorum.time * 1000;
  if (time === undefined) {
    throw new QedError(
      'head-stale',
      `cannot determine the age of version ${snapshot.version}: the quorum has cosigned only later versions`,
    );
  }
  const age = now() - time;
  const clock = quorum ? 'the quorum' : 'the log itself';
  // Such a snapshot could be replayed until its date.
  if (age < -SKEW_MS) {
    throw new QedError(
      'head-stale',
      `cannot determine the age of version ${snapshot.version}: ${clock} dated it ${-age} ms in the future`,
    );
  }
  if (age <= maxAgeMs)
    return [passed('freshness', `at most ${maxAgeMs / 1000} s old, according to ${clock}`)];
  throw new QedError('head-stale', `the latest snapshot is ${age} ms old; the maximum age is ${maxAgeMs} ms`);
}

export function fetchIncremental(
  { caller }: Session,
  start: number,
  end: number,
  until: number,
): Promise<unknown> {
  return caller.callJson(postJson('/proofs/incremental', { start, end }), until);
}

export const get = (path: string): ApiRequest => ({ method: 'GET', path });

export function postJson(path: string, json: unknown): ApiRequest {
  return post(path, 'application/json', encodeUtf8(JSON.stringify(json)));
}

export function postBytes(path: string, body: Uint8Array, key: IdempotencyKey): ApiRequest {
  return post(path, 'application/octet-stream', body, key);
}

/** An idempotency key marks the request as a write. */
export function post(path: string, type: string, body: Uint8Array, key?: IdempotencyKey): ApiRequest {
  if (key === undefined) return { method: 'POST', path, headers: { 'content-type': type }, body };
  const headers = { 'content-type': type, 'idempotency-key': keyHeader(key) };
  return { method: 'POST', path, headers, body, isWrite: true };
}

/** Binary keys are sent as hex. Strings are sent as UTF-8, one header character per byte. */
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

export function bytesOf(event: Content): Uint8Array {
  if (event instanceof Uint8Array) return event;
  if (ArrayBuffer.isView(event)) return new Uint8Array(event.buffer, event.byteOffset, event.byteLength);
  if (typeof event !== 'string') return encodeUtf8(canonicalJson(toJsonValue(event)));
  if (isUnicode(event)) return encodeUtf8(event);
  throw new QedError('bad-request', 'the event is not valid Unicode: it contains a lone surrogate', {
    hint: 'Pass it as bytes instead.',
  });
}
