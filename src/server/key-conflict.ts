// The error for an idempotency key that was used for other content.
//
// An SDK's `record` adds a random salt and, by default, the current time. An application that
// restarts has lost both, so its retry conflicts. Deriving the salt instead would let anyone who
// knows the inputs test guesses about an erased payload. So the salt stays random, and exists only
// in the stored payload: if a request differs from that in nothing else, the error returns the two
// values. The client resends the original bytes, and verifies an ordinary receipt.
//
// Only a caller who already has the credential, the key and the whole event learns the salt, and
// nobody does once the payload is erased.
import { QedError, type OriginalValues } from '../base/errors.ts';
import { isObject, type Fields } from '../base/json.ts';
import { canonicalJson } from '../crypto/canonical.ts';
import { decodeJson } from '../crypto/encoding.ts';
import { type Reader } from '../node/read/reader.ts';
import { type Events, type Outcome } from '../state/request.ts';

export function keyReused(original?: OriginalValues): QedError {
  return new QedError('key-reused', 'the idempotency key was already used for different events', {
    original,
  });
}

/** `first` is the range that the key has logged. */
export async function explainConflict(
  reader: Pick<Reader, 'payloads'>,
  first: Pick<Outcome, 'versionFirst' | 'count'>,
  { events = [], tenants }: Events,
): Promise<QedError> {
  const sent = first.count === 1 && events.length === 1 ? readAuditEvent(events[0]) : undefined;
  if (!sent) return keyReused();
  const [stored] = await reader.payloads([first.versionFirst]);
  if (!stored) {
    const message = `the idempotency key was already used for version ${first.versionFirst}, whose payload is erased, expired or not stored, and cannot be compared`;
    return new QedError('key-reused', message, {
      hint: 'If this is a retry, do not record the event again.',
    });
  }
  const logged = readAuditEvent(stored.payload);
  const isSame = logged !== undefined && logged.rest === sent.rest && stored.tenant === tenants?.[0];
  return keyReused(isSame ? logged.generated : undefined);
}

function readAuditEvent(payload: Uint8Array | null | undefined) {
  const json = payload && decodeJson(payload);
  const fields: Fields = isObject(json) ? json : {};
  const { salt, occurredAt, ...rest } = fields;
  if (typeof salt !== 'string' || typeof occurredAt !== 'string') return undefined;
  try {
    return { generated: { salt, occurredAt }, rest: canonicalJson(rest) };
  } catch (error) {
    // It has no canonical form, so no SDK has written it.
    if (error instanceof QedError) return undefined;
    throw error;
  }
}
