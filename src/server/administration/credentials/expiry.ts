// The expiry of logged keys. Each node judges it by its own clock when it authenticates a request.
import { type Registry } from 'prom-client';
import { QedError } from '../../../core/base/errors.ts';
import { gauge } from '../../../core/base/metrics.ts';
import { type Node } from '../../runtime/node.ts';
import { type LoggedCredential } from '../../../core/protocol/system-events/log-view.ts';

type KeyState = Pick<Node, 'reader' | 'clock'>;

export interface KeyExpiry {
  readonly name: string;
  /** In Unix milliseconds. */
  readonly expiresAt: number;
}

const WARNING_MS = 14 * 86_400_000;
const WARNINGS_MAX = 10;

export function hasExpired(
  { expiresAt }: Pick<LoggedCredential, 'expiresAt'>,
  clock: Node['clock'],
): boolean {
  return expiresAt !== undefined && expiresAt <= clock.now();
}

export function checkExpiry(expiresAt: number, clock: Node['clock']): void {
  if (hasExpired({ expiresAt }, clock))
    throw new QedError('bad-request', `the expiry ${new Date(expiresAt).toISOString()} is in the past`, {
      hint: 'Choose a later time, and check the clocks. Over HTTP, expiresAt is in milliseconds.',
    });
}

/** By the credentials of a view. Each scrape and status asks, and each tenant may have a key. */
const knownExpiries = new WeakMap<object, readonly KeyExpiry[]>();

/** The unrevoked keys with an expiry, the earliest first. An expired key may still have clients. */
function expiries({ reader }: KeyState): readonly KeyExpiry[] {
  const { credentials } = reader.view;
  const sorted =
    knownExpiries.get(credentials) ??
    credentials
      .values()
      .flatMap(({ name, keyHash, expiresAt }) =>
        keyHash && expiresAt !== undefined ? { name, expiresAt } : [],
      )
      .sort((a, b) => a.expiresAt - b.expiresAt);
  knownExpiries.set(credentials, sorted);
  return sorted;
}

/** The keys that qed status warns about. */
export function keysExpiringSoon(node: KeyState): KeyExpiry[] {
  return expiries(node)
    .slice(0, WARNINGS_MAX)
    .filter(({ expiresAt }) => expiresAt <= node.clock.now() + WARNING_MS);
}

/** The metric names no key: metrics need no credential, and a name can identify a tenant. */
export function registerExpiryMetric(registry: Registry, node: KeyState): void {
  gauge(
    registry,
    'qed_api_key_expiry_timestamp_seconds',
    'The earliest expiry of an unrevoked API key, past or future, in seconds since 1970; +Inf if there is none.',
    () => (expiries(node)[0]?.expiresAt ?? Infinity) / 1000,
  );
}
