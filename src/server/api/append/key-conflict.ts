// The error for an idempotency key that was used for other content.
//
// An SDK's `record` adds a random salt and, by default, the current time. An application that
// restarts has lost both, so its retry conflicts. Deriving the salt instead would let anyone who
// knows the inputs test guesses about an erased payload. So the salt stays random, and exists only
// in the stored payload: if a request differs from that in nothing else, the error returns the two
// values. The client resends the original bytes, and verifies an ordinary receipt. For
// POST /audit-events, the node compares the time itself, and returns the first version.
//
// Only a caller who already has the credential, the key and the whole event learns the salt, and
// nobody does once the payload is erased.
import { type FastifyRequest } from 'fastify';
import { QedError, type OriginalValues } from '../../../core/base/errors.ts';
import { decodeJson, encodeUtf8, equalBytes } from '../../../core/crypto/encoding.ts';
import { KEY_REUSED_HINT } from '../../../core/protocol/audit-event.ts';
import { OPEN_OBJECT, QUOTE, scanItems, scanValue } from '../../ingest/json-extent.ts';
import { runAtOnce } from '../../ingest/steps.ts';
import { RequestBudget } from '../../ingest/request-budget.ts';
import { INVALID, scanLiteral, skipSpace } from '../../../core/protocol/label-rules/scanner.ts';
import { type Reader } from '../../runtime/read/reader.ts';
import { type Events, type Outcome } from '../../state/request.ts';

export function keyReused(original?: OriginalValues): QedError {
  return new QedError('key-reused', 'the idempotency key was already used for different events', {
    hint: KEY_REUSED_HINT,
    original,
  });
}

/** `first` is the range that the key has logged. Call it within `turns.exclusive`. */
export async function explainConflict(
  request: FastifyRequest,
  reader: Pick<Reader, 'payloads'>,
  first: Pick<Outcome, 'versionFirst' | 'count'>,
  { events = [], tenants }: Events,
  budget = new RequestBudget(),
): Promise<QedError> {
  const sent = first.count === 1 && events.length === 1 ? readAuditEvent(events[0]) : undefined;
  if (!sent) return keyReused();
  if (budget.isExceeded('storedBytes'))
    return new QedError('busy', 'the request reuses the idempotency keys of too many large events', {
      hint: 'Send this event again, in a request of its own.',
    });
  const [stored] = await reader.payloads([first.versionFirst]);
  if (!stored) {
    const message = `the idempotency key was already used for version ${first.versionFirst}, whose payload is erased, expired or not stored, and cannot be compared`;
    return new QedError('key-reused', message, {
      hint: 'If this is a retry, do not record the event again.',
    });
  }
  budget.spend('storedBytes', stored.payload.length);
  const logged = await request.server.turns.step(request, () => readAuditEvent(stored.payload));
  const isSame =
    logged !== undefined &&
    logged.rest.every((bytes, i) => equalBytes(bytes, sent.rest[i]!)) &&
    stored.tenant === tenants?.[0];
  return keyReused(isSame ? logged.generated : undefined);
}

const GENERATED = (['salt', 'occurredAt'] as const).map((name) => ({
  name,
  literal: encodeUtf8(`"${name}"`),
}));
/** Longer than any salt or timestamp. It keeps the error small. */
const GENERATED_BYTES_MAX = 256;

/**
 * Splits a payload into the two generated strings, and the three runs of bytes around them. Only a
 * retry with the same bytes can succeed, so nothing else is parsed, which would cost far more.
 */
function readAuditEvent(payload: Uint8Array | null | undefined) {
  const start = payload ? skipSpace(payload, 0) : 0;
  if (payload?.[start] !== OPEN_OBJECT) return undefined;
  const generated: { salt?: unknown; occurredAt?: unknown } = {};
  const rest: Uint8Array[] = [];
  let restAt = 0;
  const steps = scanItems(payload, start, function* (at, nameAt) {
    const end = yield* scanValue(payload, at);
    const name = GENERATED.find(({ literal }) => scanLiteral(payload, nameAt, literal) !== INVALID)?.name;
    if (name === undefined || end === INVALID) return end;
    if (name in generated || payload[at] !== QUOTE || end - at > GENERATED_BYTES_MAX) return INVALID;
    generated[name] = decodeJson(payload.subarray(at, end));
    rest.push(payload.subarray(restAt, at));
    return (restAt = end);
  });
  const objectEnd = runAtOnce(steps);
  const { salt, occurredAt } = generated;
  if (objectEnd === INVALID || typeof salt !== 'string' || typeof occurredAt !== 'string') return undefined;
  return { generated: { salt, occurredAt }, rest: [...rest, payload.subarray(restAt)] };
}
