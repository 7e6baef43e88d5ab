// The text of generated API keys, and the rule for the scope `application`. See "Credentials" in
// docs/reference/spec.md. A prefix only tells a client which requests to make: nodes go by scopes.
import { encodeBase64 } from '../crypto/encoding.ts';
import { assert } from '../base/errors.ts';
import { type Scope } from './system-events/log-view.ts';
import { BOUND_KEY_PREFIX } from './tenant.ts';

/** The prefix of every generated API key with the scope `application`. */
export const APPLICATION_KEY_PREFIX = 'qed_application-';
export const KEY_RANDOM_BYTES = 32;
/** Leaves 186 random bits after the longest prefix. */
const KEY_CHARS = 47;

interface Grant {
  readonly scopes: readonly Scope[];
  readonly tenant?: string | null | undefined;
}

/** The text of a new API key, from `KEY_RANDOM_BYTES` random bytes. */
export function formatApiKey(grant: Grant, random: Uint8Array): string {
  assert(random.length === KEY_RANDOM_BYTES, 'an API key has enough random bytes');
  const text = encodeBase64(random).replaceAll('+', '-').replaceAll('/', '_');
  return `${prefixOf(grant)}${text}`.slice(0, KEY_CHARS);
}

function prefixOf({ scopes, tenant }: Grant): string {
  if (scopes.includes('application')) return APPLICATION_KEY_PREFIX;
  return typeof tenant === 'string' ? BOUND_KEY_PREFIX : 'qed_';
}

export function isApplicationKey(apiKey = ''): boolean {
  return apiKey.startsWith(APPLICATION_KEY_PREFIX);
}

/** True if `application` is combined with another scope or a tenant, which no API key may have. */
export function mixesApplicationScope({ scopes, tenant }: Grant): boolean {
  if (!scopes.includes('application')) return false;
  return typeof tenant === 'string' || scopes.some((scope) => scope !== 'application');
}
