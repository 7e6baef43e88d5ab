// An append request, as it is replicated (record.ts), and its outcome.
import { assert } from '../../core/base/errors.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { SEED_BYTES } from '../../core/protocol/salt.ts';

export const REQUEST_KEY_BYTES = 16;

/** Lists have one item per event, and are undefined if no event needs them. */
export interface AppendRequest {
  /** Idempotency key, scoped to `writer`. Without one, a retry counts as a new request. */
  readonly key: Uint8Array | undefined;
  /** Random bytes from `randomSeed`, from which the salts derive. Unused in gateway requests. */
  readonly seed: Uint8Array;
  /** The name of the credential, without a gateway suffix. Empty if there is none. */
  readonly writer: string;
  /** The hash of each payload, concatenated and not blinded. */
  readonly eventDigests: Uint8Array;
  /** Each event's tenant, undefined for the default. For a system event, the tenant concerned. */
  readonly tenants?: readonly (string | undefined)[] | undefined;
  /** Names of the given labels. */
  readonly labels?: readonly (readonly string[])[] | undefined;
  /**
   * Payloads to store. Undefined: only a digest was sent. Null: sent, but not to be stored, which a
   * record can express although no node proposes it.
   */
  readonly events?: readonly (Uint8Array | null | undefined)[] | undefined;
  /**
   * Appends the request's only event unless an earlier entry has its digest. A retry may add or
   * drop this condition: it is not part of what `key` is bound to.
   */
  readonly ifAbsent?: true | undefined;
  /** The place of the events in a gateway's range. It replaces `key` and `seed`. */
  readonly gateway?: GatewayDelivery | undefined;
  /** The kind of a system event, which must be alone in its record. Undefined for client events. */
  readonly kind?: number | undefined;
  /**
   * A log size that covers the state on which the request is based. A retention policy or label
   * rules are rejected if the tenant's effective ones have changed since, and a credential event if
   * an admin key was revoked since. It is not logged, so replay does not depend on it.
   */
  readonly readAtSize?: number | undefined;
  /** What an erasure covers (erasure-scope.ts). An erasure is rejected without it. */
  readonly scope?: ErasureScope | undefined;
}

export type Events = Pick<AppendRequest, 'eventDigests' | 'events' | 'labels' | 'tenants'>;

/**
 * The events that `markChecked` has marked. They are keyed by their digests, because requests are
 * copies of the marked objects.
 */
const checked = new WeakMap<Uint8Array, Pick<Events, 'events' | 'labels'>>();

/**
 * For parsers only. Vouches that the digests are those of the payloads, that the labels are valid,
 * and that nothing will modify them. The node that proposes these events does not check that again.
 *
 * Gain, for bulk appends with labels: about 13 % more events per second, at 10 % less CPU time.
 */
export function markChecked(events: Events): Events {
  checked.set(events.eventDigests, { events: events.events, labels: events.labels });
  return events;
}

/** False once the digests, the payloads or the labels were replaced. */
export function isChecked({ eventDigests, events, labels }: Events): boolean {
  const known = checked.get(eventDigests);
  return known !== undefined && known.events === events && known.labels === labels;
}

export interface ErasureScope {
  /** The versions whose payloads are erased, ascending. */
  readonly covered: readonly number[];
  /** The time of the highest named version. */
  readonly referencedTime: number;
}

export interface GatewayDelivery {
  readonly range: number;
  /** Identifies the gateway in at most 255 bytes. The range table compares it with the claim. */
  readonly owner: Uint8Array;
  /** Offset of the first event in the range. */
  readonly offset: number;
  /** The 32 bytes from which the salts of the events derive. */
  readonly saltKey: Uint8Array;
}

export interface Outcome {
  readonly versionFirst: number;
  readonly count: number;
  /**
   * `repeated`: appended by an earlier request. `conflict`: the key was used for different events,
   * or a table did not admit the request. `rejected`: it violates a rule of the log.
   * `present`: the request has `ifAbsent`, and the log has its digest.
   */
  readonly kind: 'logged' | 'repeated' | 'conflict' | 'rejected' | 'present';
  /** Seed of the request that appended the events. Undefined for gateways and failures. */
  readonly seed?: Uint8Array | undefined;
  /** The violated rule, if rejected. */
  readonly reason?: string;
}

const POOL_BYTES = 4096;
/** Generated in bulk to save calls to the generator. Only the first `unused` are handed out. */
const pool = new Uint8Array(POOL_BYTES);
let unused = 0;

/** A few secure random bytes, for what every request or record needs. */
export function pooledRandom(length: number): Uint8Array {
  assert(length <= POOL_BYTES, 'too many random bytes');
  if (unused < length) unused = crypto.getRandomValues(pool).length;
  unused -= length;
  return pool.slice(unused, unused + length);
}

export function randomSeed(): Uint8Array {
  return pooledRandom(SEED_BYTES);
}

export interface SystemEventOrigin extends Pick<AppendRequest, 'readAtSize'> {
  readonly writer?: string | undefined;
  /** The tenant concerned by an erasure, a retention policy or label rules. */
  readonly tenant?: string | undefined;
}

/** The request that logs a system event. */
export function systemRequest<T>(
  hash: Hash,
  type: { readonly kind: number; encode(value: T): Uint8Array },
  value: T,
  { writer = '', tenant, readAtSize }: SystemEventOrigin = {},
): AppendRequest {
  const payload = type.encode(value);
  const event = { eventDigests: hash.digest(payload), events: [payload], tenants: [tenant] };
  return { ...event, kind: type.kind, key: undefined, seed: randomSeed(), writer, readAtSize };
}
