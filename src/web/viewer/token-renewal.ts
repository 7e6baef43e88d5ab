// Keeps the token of an embedded viewer valid. The client keeps its verified state, because the
// token is replaced below it, in the transport.
import { fieldsOf } from '../../core/base/json.ts';
import {
  formatBoundCredential,
  parseBoundCredential,
  tokenClaims,
} from '../../core/verify/live/bound-credential.ts';
import { type Transport } from '../../client/transport/transport.ts';

const RENEW_BEFORE_MS = 30_000;
/** Bounds the request rate if the parent replies with expired tokens, or the clock is wrong. */
const RENEW_DELAY_MIN_MS = 5_000;
const RENEW_DELAY_MAX_MS = 3_600_000;

/**
 * A token's scope, as text that is equal for tokens with access to the same events. Undefined for
 * anything but a token.
 */
function scopeOf(secret: string): string | undefined {
  const { exp, tenant, tenantId, label } = tokenClaims(secret);
  return typeof exp === 'number' ? JSON.stringify([tenant, tenantId, label]) : undefined;
}

/**
 * The token in a `qed:token` message, if it has the scope of the current one. It may lack the
 * tenant suffix, as `POST /tokens` returns it: the viewer keeps the tenant key of its link.
 */
export function renewedToken(current: string, message: unknown): string | undefined {
  const { type, token } = fieldsOf(message);
  if (type !== 'qed:token' || typeof token !== 'string') return undefined;
  const { secret, tenant } = parseBoundCredential(current);
  const [bare = ''] = token.split('~', 1);
  const scope = scopeOf(bare);
  const bound = formatBoundCredential(bare, tenant);
  if (scope === undefined || scope !== scopeOf(secret)) return undefined;
  return token === bare || token === bound ? bound : undefined;
}

export function renewalDelay(token: string, now: number): number {
  const { exp } = tokenClaims(parseBoundCredential(token).secret);
  const delay = typeof exp === 'number' ? exp * 1000 - now - RENEW_BEFORE_MS : 0;
  return Math.min(RENEW_DELAY_MAX_MS, Math.max(RENEW_DELAY_MIN_MS, delay));
}

/** Sends the current token. After a 401 it waits for `renew`, and retries once with a new token. */
export function withToken(
  transport: Transport,
  current: () => string,
  renew: () => Promise<void>,
): Transport {
  return async (method, url, headers, body, signal) => {
    const send = (token: string) =>
      transport(method, url, { ...headers, 'api-key': parseBoundCredential(token).secret }, body, signal);
    const sent = current();
    const response = await send(sent);
    if (response.status !== 401) return response;
    if (current() === sent) await renew();
    return current() === sent ? response : send(current());
  };
}
