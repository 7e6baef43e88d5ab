// The gateway's client for the nodes of one origin.
import { z } from 'zod';
import { originHeader } from '../../core/protocol/origin-header.ts';
import { parseAppendResponse } from '../../core/protocol/proofs/receipt-verify.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { createCaller, type CallerOptions } from '../../client/transport/request-retry.ts';
import { isRejection } from '../../client/transport/classify-response.ts';
import { openSession } from '../../client/client.ts';
import { detectMissingSuffix } from '../../client/tenants.ts';
import { readCredential } from '../../core/verify/live/bound-credential.ts';
import { type Session } from '../../client/session.ts';
import { get, postJson } from '../../core/verify/live/caller.ts';
import { nativeVerify } from '../../core/crypto/ed25519-node.ts';
import { decodeHex, decodeUtf8, encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { hasCode, QedError } from '../../core/base/errors.ts';
import { type LogClient } from './delivery.ts';
import { acceptReceipt, hasEvent, recoverReceipt } from './log-reader.ts';
import { type SpoolEvent } from './spool.ts';

export interface LogClientOptions extends Omit<CallerOptions, 'readFrom' | 'discover' | 'attemptMs'> {
  readonly trust: TrustRoot;
  /** The log contradicts a state that it signed earlier. */
  readonly onRollback: (error: QedError) => void;
  /** Cancels pending requests. */
  readonly signal: AbortSignal;
}

/** Initial timeouts are short, because the gateway retries and should report outages early. */
const SEND_MS = 10_000;
const QUERY_MS = 3_000;
/** Each failure doubles the timeouts up to this factor, so that a slow log can respond. */
const TIMEOUT_FACTOR_MAX = 8;
const PROVE_MS = 30_000;

const primitives = { hash: nativeHash, verify: nativeVerify };

const row = z.looseObject({
  owner: z.string().nullable(),
  next: z.int(),
  archivedSize: z.int().optional(),
});
const list = z.looseObject({
  gateways: z.array(z.looseObject({ range: z.int() })),
  free: z.int().nullable(),
});

export function createLogClient(options: LogClientOptions): LogClient {
  const { now, signal, endpoints, apiKey, trust, sleep } = options;
  // Also on reads, because the unsigned position of another origin must not change the spool.
  const transport: CallerOptions['transport'] = (method, url, headers, ...rest) =>
    options.transport(method, url, { ...headers, ...originHeader(trust.log.name) }, ...rest);
  const credential = readCredential(apiKey, undefined);
  const caller = createCaller({
    ...options,
    // The log would move events of the default tenant to the tenant of a key without its suffix.
    transport: detectMissingSuffix(transport, credential.secret, credential.tenant),
    apiKey: credential.secret,
    attemptMs: SEND_MS * TIMEOUT_FACTOR_MAX,
    readFrom: 'leader',
    discover: true,
  });
  const shared = { endpoints, apiKey, transport, now, sleep, timeoutMs: PROVE_MS };
  let current: Session | undefined;
  let timeoutFactor = 1;

  /** Any error makes the delivery compare the log with the spool again. */
  async function read<Result>(work: (session: Session) => Promise<Result>): Promise<Result> {
    current ??= openSession({ ...shared, trust, primitives, allowIncomplete: true });
    try {
      return await work(current);
    } catch (error) {
      if (error instanceof QedError && hasCode(error, 'head-rollback', 'consistency-mismatch')) {
        // Discards the verified head, so that the missing events are delivered again.
        current = undefined;
        options.onRollback(error);
      }
      // The rejection of a query must not be taken for that of an event.
      if (isRejection(error)) throw new QedError('server-failed', error.message, { cause: error });
      throw error;
    }
  }

  async function withAdaptiveTimeout<Result>(
    ms: number,
    call: (until: number) => Promise<Result>,
  ): Promise<Result> {
    try {
      const result = await call(now() + ms * timeoutFactor);
      timeoutFactor = 1;
      return result;
    } catch (error) {
      timeoutFactor = Math.min(2 * timeoutFactor, TIMEOUT_FACTOR_MAX);
      throw error;
    }
  }

  async function getJson<Schema extends z.ZodType>(path: string, schema: Schema): Promise<z.output<Schema>> {
    const request = { ...get(path), signal };
    const parsed = schema.safeParse(
      await withAdaptiveTimeout(QUERY_MS, (until) => caller.callJson(request, until)),
    );
    if (parsed.success) return parsed.data;
    throw new QedError('server-failed', `invalid response from the log for ${path}`);
  }

  return {
    async position(range) {
      const { owner, next, archivedSize } = await getJson(`/gateways/${range}`, row);
      const known = owner === null ? undefined : decodeHex(owner);
      if (owner !== null && !known)
        throw new QedError('server-failed', 'the log returned an invalid gateway position');
      return { owner: known, next, archivedSize };
    },
    async rangeFor(owner) {
      const { gateways, free } = await getJson(`/gateways?owner=${encodeHex(owner)}`, list);
      // A gateway running on a copy of this spool has already claimed a range.
      if (gateways[0]) return gateways[0].range;
      if (free !== null) return free;
      throw new QedError('range-taken', 'all ranges of the log are taken');
    },
    async claim({ range, secret, offset }, follows) {
      const request = postJson(`/gateways/${range}/claim`, { secret: encodeHex(secret), offset, follows });
      await withAdaptiveTimeout(SEND_MS, (until) =>
        caller.call({ ...request, isWrite: true, signal }, until),
      );
    },
    async send(events, at) {
      const { range, secret, saltSecret, offset } = at;
      // The log would move these events to the tenant of the key.
      if (credential.tenant !== undefined && events.some(({ tenant }) => tenant === undefined))
        throw new QedError(
          'forbidden',
          'cannot deliver spooled events of the default tenant with a bound key',
          {
            hint: 'Drain the spool with an unbound key first.',
          },
        );
      const items = events.map(itemOf);
      const headers = {
        'content-type': 'application/json',
        'qed-gateway': String(range),
        'qed-gateway-secret': encodeHex(secret),
        'qed-gateway-salt': encodeHex(saltSecret),
        'qed-gateway-offset': String(offset),
      };
      const body = encodeUtf8(`{"events":[${items.join()}]}`);
      const request = { method: 'POST', path: '/events/bulk', headers, body, isWrite: true, signal } as const;
      const json = await withAdaptiveTimeout(SEND_MS, (until) => caller.callJson(request, until));
      return read(async (session) =>
        acceptReceipt(session, parseAppendResponse(json), events, at, await session.head!.version()),
      );
    },
    has: (location) => read((session) => hasEvent(session, location)),
    recover: (...query) => read((session) => recoverReceipt(session, ...query)),
  };
}

/** Serializes an event for a bulk request. */
function itemOf({ eventDigest, event, labels, tenant }: SpoolEvent): string {
  const own = { labels: labels.length === 0 ? undefined : labels, tenant };
  if (!event) return JSON.stringify({ eventDigest: encodeHex(eventDigest), ...own });
  if (event.length === 0) return JSON.stringify({ event: '', empty: true, ...own });
  const text = decodeUtf8(event);
  const inText = text === undefined ? undefined : JSON.stringify({ event: text, ...own });
  if (inText !== undefined && inText.length <= (event.length * 4) / 3 + 100) return inText;
  return JSON.stringify({ eventBase64: Buffer.from(event).toString('base64'), ...own });
}
