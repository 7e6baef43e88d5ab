// Confirms an administrative change from the verified log. The response is unsigned, so a proxy
// could drop or alter the request and report success.
import { QedError } from '../../core/base/errors.ts';
import { type CheckResult } from '../../core/base/verdict.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { originHeader } from '../../core/protocol/origin-header.ts';
import { type Salted } from '../../core/protocol/system-events/codec.ts';
import { type SystemEvent } from '../../core/protocol/system-events/system-event.ts';
import { type LabelReader } from '../find.ts';
import { type Session } from '../session.ts';
import { deadline, type TenantOption } from '../../core/verify/live/session.ts';
import { type ApiRequest } from '../transport/request-retry.ts';

/**
 * Sends an administrative request. Returns the JSON of the response. Never repeats a POST that may
 * have taken effect.
 */
export type Send = (request: ApiRequest) => Promise<unknown>;

/**
 * Creates a `Send`. `subject` and `hint` go into the error for a request whose outcome is unknown.
 */
export function senderOf(session: Session, subject: string, hint: string): Send {
  return async (request) => {
    const isWrite = request.method === 'POST';
    try {
      return await session.caller.callJson({ ...request, isWrite, atMostOnce: isWrite }, deadline(session));
    } catch (error) {
      // Reword `outcome-unknown`, whose usual message is about events and their idempotency key.
      if (!(error instanceof QedError && error.code === 'outcome-unknown' && error.cause instanceof QedError))
        throw error;
      throw new QedError(error.code, `${error.cause.message}; ${subject} may or may not be logged`, {
        cause: error.cause,
        hint,
      });
    }
  };
}

/**
 * Adds a nonce and the expected origin to a request. The log puts the nonce into the event's salt.
 * A node of another origin rejects the request.
 */
export function markChange(request: ApiRequest, nonce: string, origin: string | undefined): ApiRequest {
  return {
    ...request,
    path: `${request.path}?nonce=${nonce}`,
    headers: { ...request.headers, ...(origin === undefined ? {} : originHeader(origin)) },
  };
}

interface ReportedChange<Value> {
  readonly type: SystemEvent<Salted<Value>>;
  /** The tenant whose chain has the event. */
  readonly tenant: TenantOption | undefined;
  /** The version at which the node claims to have logged the change. */
  readonly version: number;
  /** The random text that was passed to `markChange`. */
  readonly nonce: string;
  /** Whether the logged value is what was requested and reported. */
  readonly matches: (logged: Value) => boolean | Promise<boolean>;
}

/**
 * Checks that the verified log has the reported change. Always returns a check named `change`.
 * Throws if the log cannot be read.
 */
export async function confirmChange<Value>(
  client: LabelReader,
  { type, tenant, version, nonce, matches }: ReportedChange<Value>,
): Promise<readonly CheckResult[]> {
  const found = client.findByLabel(`qed:${type.name}`, {
    tenant: tenant ?? client.tenant ?? null,
    from: version,
  });
  let logged: Value | undefined;
  const attempts = new Map<number, Value>();
  for await (const one of found) {
    const value = one.payload && type.decode(one.payload);
    if (one.version === version) logged = value;
    if (value && encodeHex(value.salt).startsWith(nonce)) attempts.set(one.version, value);
  }
  if (logged === undefined || !(await matches(logged)))
    return [unconfirmed(`the log does not have this change at version ${version}`)];
  // The event must have this request's nonce, because an identical earlier change may have been
  // reverted since.
  if (!attempts.delete(version))
    return [unconfirmed(`event ${version} precedes this request, or the request was altered`)];
  // A proxy can repeat the request. Each attempt of a key rotation has its own secret.
  for (const [later, value] of attempts)
    if (!(await matches(value)))
      return [unconfirmed(`event ${later}, another attempt of this request, replaces event ${version}`)];
  const message = `event ${version} records this change`;
  return [...found.verdict.checks, { name: 'change', status: 'verified', message }];
}

export const unconfirmed = (message: string): CheckResult => ({
  name: 'change',
  status: 'incomplete',
  message,
});
