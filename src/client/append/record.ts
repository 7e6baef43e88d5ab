// Appends a standard audit event, once per idempotency key.
//
// Every call generates a new salt, so a retry conflicts with its first attempt. The log then
// returns the salt and time of that attempt (src/server/api/append/key-conflict.ts), and the event
// is resent with them. Nothing else comes from the log: the receipt still proves the caller's
// event.
import { QedError } from '../../core/base/errors.ts';
import { checkDefaultTime } from '../../core/protocol/audit-event.ts';
import { auditPayload, isTimestamp, type AuditEvent } from '../audit-event.ts';
import { type Session } from '../session.ts';
import { addWithReport, type AddOptions } from './append.ts';
import { type Coalesce } from './coalesce.ts';
import { type Added, type IndexReport } from './send.ts';

export interface RecordOptions {
  /**
   * A key that includes the tenant, such as `acme/order-4711/refund`. Calls with the same key,
   * event and credential within ten minutes log the event once, also from another process.
   * Default: each call logs a new event.
   */
  readonly idempotencyKey?: AddOptions['idempotencyKey'];
}

export interface RecordedEvent extends Added, IndexReport {}

export const RECORD_HINT = 'The event may be logged. Search for it before you record it again.';

export async function record(
  session: Session,
  coalesce: Coalesce,
  event: AuditEvent,
  options: RecordOptions & Pick<AddOptions, 'tenant'>,
): Promise<RecordedEvent> {
  const payload = auditPayload(event, session.now());
  const hasOwnTime = (event.occurredAt ?? undefined) !== undefined;
  const hasKey = options.idempotencyKey !== undefined;
  // A log that never sees the payload must not choose its salt.
  if (hasKey && !session.sendPayloads)
    throw new QedError('bad-request', 'cannot record with an idempotency key if payloads are not sent', {
      hint: 'Keep the result of salted(event), and pass it to add with the key.',
    });
  try {
    return await addWithReport(session, coalesce, payload, options);
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    if (!hasKey) throw withRecordHint(error);
    // After a lost response, the conflict is the cause of `outcome-unknown`.
    const conflict = error.cause instanceof QedError ? error.cause : error;
    const { salt = '', occurredAt = '' } = conflict.original ?? {};
    if (!/^[0-9a-f]{32}$/.test(salt) || !isTimestamp(occurredAt)) throw error;
    if (hasOwnTime) return addWithReport(session, coalesce, { ...payload, salt }, options);
    const added = await addWithReport(session, coalesce, { ...payload, salt, occurredAt }, options);
    checkDefaultTime(occurredAt, added);
    return added;
  }
}

/**
 * Replaces the hint of `outcome-unknown`. The caller lacks the salt and the random idempotency key,
 * so it cannot send the same request again.
 */
function withRecordHint(error: QedError): QedError {
  if (error.code !== 'outcome-unknown') return error;
  return new QedError(error.code, error.message, { hint: RECORD_HINT, cause: error.cause });
}
