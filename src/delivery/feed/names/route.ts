// Requests to the application's route for names, within limits on time, bytes and concurrency.
// No failure quotes the request, the response or the address, because customers read the status.
import { withTimeout } from '../../../core/base/clock.ts';
import { createSemaphore } from '../../../core/base/concurrency-limit.ts';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { readLimited } from '../../../core/base/http/read-limited.ts';
import { fieldOf, isObject } from '../../../core/base/json.ts';
import { Lru } from '../../../core/base/lru.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { decodeJson, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { createOutbound } from '../../../server/http-toolkit/outbound.ts';
import { FEEDS_MAX } from '../list.ts';
import { readFinding, type Finding } from './parties.ts';

const TIMEOUT_MS = 3_000;
const RESPONSE_BYTES_MAX = 256 * 1024;
/** A tenant is slow for a while after a lookup of this duration. */
const SLOW_MS = 500;
const SLOW_FOR_MS = 60_000;
const CONCURRENCY = { prompt: 24, slow: 8 };

export type Reply = { readonly kind: 'found'; readonly findings: ReadonlyMap<string, Finding> } | Failure;

export interface Failure {
  /** `unavailable` is the route's own statement that the IDs are not the cause. */
  readonly kind: 'failed' | 'unavailable' | 'too-large';
  /** What the route did, such as "returned 500". */
  readonly reason: string;
}

/** Makes one request, and never rejects. The default tenant is null. */
export type Ask = (tenant: string | null, ids: readonly string[], signal: AbortSignal) => Promise<Reply>;

export interface NamesRoute {
  readonly ask: Ask;
  readonly close: () => Promise<void>;
}

export function openNamesRoute(url: string, secret: string, timeoutMs = TIMEOUT_MS): NamesRoute {
  const { transport, close } = createOutbound({
    connections: 0,
    read: (body) =>
      readLimited(body, RESPONSE_BYTES_MAX, () => new QedError('body-too-large', 'too many names')),
  });
  const headers = { authorization: `Bearer ${secret}`, 'content-type': 'application/json' };
  const ask: Ask = (tenant, ids, signal) =>
    withTimeout(timeoutMs, signal, async (timeout): Promise<Reply> => {
      try {
        const body = encodeUtf8(JSON.stringify({ tenant, ids }));
        const { status, bytes } = await transport('POST', url, headers, body, timeout);
        return replyOf(ids, status, bytes);
      } catch (error) {
        if (hasCode(error, 'body-too-large'))
          return { kind: 'too-large', reason: 'sent too large a response' };
        if (timeout.aborted)
          return { kind: 'failed', reason: `did not respond within ${timeoutMs / 1000} s` };
        const code = fieldOf(error, 'code');
        return { kind: 'failed', reason: `cannot be reached${typeof code === 'string' ? ` (${code})` : ''}` };
      }
    });
  return { ask: shareAmongTenants(ask), close };
}

function replyOf(ids: readonly string[], status: number, bytes: Uint8Array): Reply {
  if (status < 200 || status >= 300)
    return {
      kind: status === 429 || status === 503 ? 'unavailable' : 'failed',
      reason: `returned ${status}`,
    };
  const decoded = decodeJson(bytes);
  // Go encodes an empty map as null, and PHP as an empty list.
  const json = decoded === null || (Array.isArray(decoded) && decoded.length === 0) ? {} : decoded;
  if (!isObject(json)) return { kind: 'failed', reason: 'did not return a JSON object' };
  const findingOf = (id: string) => (Object.hasOwn(json, id) ? readFinding(json[id]) : 'unknown');
  return { kind: 'found', findings: new Map(ids.map((id) => [id, findingOf(id)])) };
}

/** A tenant has one request at a time, and slow tenants wait only for each other. */
export function shareAmongTenants(ask: Ask, now: () => number = Date.now): Ask {
  const prompt = createSemaphore(() => CONCURRENCY.prompt);
  const slow = createSemaphore(() => CONCURRENCY.slow);
  const accounts = new Lru<string | null, { readonly turn: Mutex; slowUntil: number }>(FEEDS_MAX);
  return (tenant, ids, signal) => {
    const account = accounts.get(tenant, () => ({ turn: new Mutex(), slowUntil: 0 }));
    return account.turn.run(() =>
      (now() < account.slowUntil ? slow : prompt).run(async () => {
        const startedAt = now();
        const reply = await ask(tenant, ids, signal);
        if (now() - startedAt >= SLOW_MS) account.slowUntil = now() + SLOW_FOR_MS;
        return reply;
      }),
    );
  };
}
