// A receipt as a file, with the request that it proves. It has no payloads, but reveals the labels,
// tenant keys and salts of the whole request.
import { QedError } from '../base/errors.ts';
import { type Fields } from '../base/json.ts';
import { encodeHex, equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { LABELS_MAX } from '../protocol/labels.ts';
import { BATCH_EVENTS_MAX } from '../protocol/limits.ts';
import {
  formatSignedSnapshot,
  guarded,
  readDigest,
  readHex,
  readList,
  readObject,
  readText,
} from '../protocol/proofs/proof.ts';
import { checkReceipt, type ReceiptEvent, type SentEvent } from '../protocol/proofs/receipt-verify.ts';
import { formatReceipt, readReceipt, type Receipt } from '../protocol/proofs/receipt.ts';
import {
  verifySignedSnapshot,
  type Primitives,
  type Trust,
  type VerifiedSnapshot,
} from '../protocol/proofs/verify.ts';
import { clockOf } from '../verify/logged-event.ts';
import {
  formatBundle,
  formatTenant,
  isExpectedTenant,
  readTenant,
  type BundleQuery,
} from './saved-fields.ts';
import { IDEMPOTENCY_KEY_BYTES, type AcceptedSnapshot, type Session } from './session.ts';

interface SentRequest {
  readonly events: readonly SentEvent[];
  readonly idempotencyKey: Uint8Array;
}

export interface VerifiedSavedReceipt extends VerifiedSnapshot {
  readonly kind: 'receipt';
  readonly from: number;
  readonly to: number;
  readonly writer: string;
  readonly time: number;
  /** The events that match the expected event and tenant: at least one. */
  readonly events: readonly (ReceiptEvent & Omit<SentEvent, 'isPayloadSent'>)[];
}

export function formatReceiptBundle(
  session: Session,
  sent: SentRequest,
  receipt: Receipt,
  accepted: AcceptedSnapshot,
): Promise<unknown> {
  const events = sent.events.map(({ payloadDigest, labels = [], tenant }) => ({
    payloadDigest: encodeHex(payloadDigest),
    labels,
    tenant: formatTenant(tenant),
  }));
  const request = { idempotencyKey: encodeHex(sent.idempotencyKey), events };
  const signedSnapshot = formatSignedSnapshot(accepted.signedSnapshot);
  return formatBundle(
    session,
    'receipt',
    { request, receipt: formatReceipt(receipt), signedSnapshot },
    accepted,
  );
}

export function verifySavedReceipt(
  bundle: Fields,
  expected: BundleQuery,
  trust: Trust,
  primitives: Primitives,
): VerifiedSavedReceipt {
  const { hash } = primitives;
  const sent = guarded(() => readRequest(hash, bundle['request']));
  const receipt = guarded(() => readReceipt(bundle['receipt']));
  const verified = verifySignedSnapshot(bundle['signedSnapshot'], trust, primitives);
  const checked = checkReceipt(receipt, { ...sent, now: clockOf(expected).now }, verified.snapshot, hash);
  if (checked.incomplete[0]) throw checked.incomplete[0];
  const events = checked.events.flatMap((event, i) =>
    isExpected(sent.events[i]!, expected) ? { ...sent.events[i]!, ...event } : [],
  );
  if (events.length === 0) throw new QedError('query-mismatch', 'the receipt is for another event or tenant');
  const { version: from, writer, time } = receipt;
  return { ...verified, kind: 'receipt', from, to: from + sent.events.length - 1, writer, time, events };
}

function isExpected(sent: SentEvent, { eventDigest, tenant }: BundleQuery): boolean {
  if (!eventDigest) return tenant === undefined || isExpectedTenant(sent.tenant, tenant);
  return equalBytes(sent.payloadDigest, eventDigest) && isExpectedTenant(sent.tenant, tenant);
}

function readRequest(hash: Hash, json: unknown): SentRequest {
  const { idempotencyKey, events } = readObject(json, 'request', ['idempotencyKey', 'events']);
  return {
    idempotencyKey: readHex(idempotencyKey, 'idempotencyKey', IDEMPOTENCY_KEY_BYTES),
    events: readList(events, 'events', BATCH_EVENTS_MAX).map((event) => {
      const { payloadDigest, labels, tenant } = readObject(event, 'an event', [
        'payloadDigest',
        'labels',
        'tenant',
      ]);
      return {
        payloadDigest: readDigest(payloadDigest, 'payloadDigest'),
        isPayloadSent: false,
        labels: readList(labels, 'labels', LABELS_MAX).map((label) => readText(label, 'a label')),
        tenant: readTenant(hash, tenant),
      };
    }),
  };
}
