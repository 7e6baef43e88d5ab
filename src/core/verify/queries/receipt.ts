// A saved receipt lists the appended entries with their headers. The receipt in a response is not
// saved, because its seed reveals the salts of all events of the request.
import { QedError } from '../../base/errors.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { encodeHeader } from '../../protocol/header.ts';
import { labelDigest, LABELS_MAX } from '../../protocol/labels.ts';
import { BATCH_EVENTS_MAX, SKEW_MS } from '../../protocol/limits.ts';
import {
  checkListedEntries,
  headerOf,
  readListedEntry,
  type OpenedEvent,
} from '../../protocol/proofs/listed-entry.ts';
import {
  malformed,
  readDigest,
  readList,
  readNumber,
  readObject,
  readText,
  historyProof,
  list,
  object,
} from '../../protocol/proofs/proof.ts';
import {
  type ReceiptEvent,
  type SentEvent,
  type SignedReceipt,
} from '../../protocol/proofs/receipt-verify.ts';
import { blind, tenantIdOf } from '../../protocol/tenant.ts';
import { appendCheck, passed, type Check } from '../checks.ts';
import {
  formatTenant,
  isExpectedTenant,
  tenantOmitted,
  presenceCheck,
  readTenant,
  tenantChecks,
  type Expected,
  type SavedContext,
  type SavedQuery,
} from '../saved/kind.ts';
import { clausesOf, describeQuery } from './label-run.ts';
import { listPath, type InclusiveRange } from './range.ts';
import { formatMatches } from './matches.ts';

type Sent = Omit<SentEvent, 'isPayloadSent'>;

export interface SavedReceipt extends InclusiveRange {
  readonly kind: 'receipt';
  readonly writer: string;
  readonly time: number;
  /** The events that match the expected event and tenant: at least one. */
  readonly events: readonly (ReceiptEvent & Sent)[];
}

/** The request and response to save for a verified receipt, or only for its event at `index`. */
export function formatSavedReceipt(
  hash: Hash,
  { receipt, signedSnapshot }: SignedReceipt,
  events: readonly (ReceiptEvent & Sent)[],
  index?: number,
) {
  const [start, end] = index === undefined ? [0, events.length] : [index, index + 1];
  const entries = events.map(({ version, eventDigest, header: decoded }) => {
    const header = encodeHeader(decoded);
    return { ...receipt, version, eventDigest, header, headerDigest: hash.digest(header), kind: KIND.client };
  });
  const size = signedSnapshot.snapshot.version + 1;
  const { matches, history } = formatMatches(
    hash,
    entries.slice(start, end),
    [{ entries, history: receipt.history }],
    size,
  );
  return {
    request: { from: receipt.version + start, events: events.slice(start, end).map(formatSent) },
    response: { entries: matches, history },
  };
}

export function* savedReceipt(json: unknown, context: SavedContext): SavedQuery<SavedReceipt> {
  const { expected, hash, snapshot } = context;
  const readSent = object('an event', {
    payloadDigest: readDigest,
    labels: list(readText, LABELS_MAX),
    tenant: (key) => readTenant(hash, key),
  });
  const { from, events: sent } = object('request', {
    from: readNumber,
    events: list(readSent, BATCH_EVENTS_MAX),
  })(json);
  const path = listPath({ from, limit: sent.length, detail: 'headers' });
  const entries = openEntries(yield { request: { path } }, context);
  if (
    entries.length !== sent.length ||
    !entries.every((entry, i) => entry.version === from + i && isEntryOf(hash, entry, sent[i]!))
  )
    throw new QedError('receipt-mismatch', 'the receipt does not match the request');
  if (entries.some(({ time }) => time > context.clock().now + SKEW_MS))
    throw new QedError('receipt-time', `version ${from} is logged, but is dated in the future`);
  const events = entries
    .map(({ version, eventDigest, time }, i) => ({
      ...sent[i]!,
      version,
      eventDigest,
      time,
      header: headerOf(entries[i]!),
    }))
    .filter((event) => isExpected(event, expected));
  const [first] = events;
  if (!first) {
    const owner = sent.find((one) => isExpected(one, { ...expected, tenant: one.tenant }))?.tenant;
    if (owner && expected.tenant === undefined) throw tenantOmitted(owner);
    throw new QedError('query-mismatch', 'the receipt is for another event or tenant');
  }
  // The events have one tenant name, but may differ in its key.
  const tenants = new Map(events.map(({ tenant }) => [encodeHex(tenantIdOf(tenant)), tenant]));
  const range = { from, to: from + sent.length - 1 };
  return {
    content: { kind: 'receipt', ...range, writer: first.header.writer, time: first.time, events },
    checks: [
      appendCheck(range),
      ...(expected.eventDigest ? [presenceCheck(first, snapshot.version, expected)] : []),
      ...givenLabelChecks(events, expected),
      ...(expected.tenant === undefined ? [] : [...tenants.values()]).flatMap((tenant) =>
        tenantChecks(tenant, true, expected),
      ),
    ],
    assumed: expected.eventDigest ? undefined : 'event',
  };
}

function openEntries(json: unknown, { hash, snapshot }: SavedContext): readonly OpenedEvent[] {
  const { entries, history } = readObject(json, 'the response', ['entries', 'history', 'signedSnapshot']);
  const listed = readList(entries, 'entries', BATCH_EVENTS_MAX).map(readListedEntry);
  if (listed.some(({ payload, erasedBy }) => (payload ?? erasedBy) !== undefined))
    throw malformed('a receipt', 'has a payload or an erasure');
  return checkListedEntries(hash, listed, historyProof(2)(history, 'history'), snapshot);
}

function isEntryOf(hash: Hash, entry: OpenedEvent, { payloadDigest, labels = [], tenant }: Sent): boolean {
  const { tenantId, given } = headerOf(entry);
  return (
    entry.kind === KIND.client &&
    equalBytes(entry.eventDigest, blind(hash, payloadDigest, tenant)) &&
    equalBytes(tenantId, tenantIdOf(tenant)) &&
    labels.length === given.length &&
    labels.every((label, i) => equalBytes(labelDigest(hash, label, tenant), given[i]!.labelDigest))
  );
}

function isExpected(sent: Sent, { eventDigest, tenant }: Expected): boolean {
  if (!eventDigest) return tenant === undefined || isExpectedTenant(sent.tenant, tenant);
  return equalBytes(sent.payloadDigest, eventDigest) && isExpectedTenant(sent.tenant, tenant);
}

/**
 * Checks that the expected event has the expected labels. Without an event, a label requests all of
 * its events, which a receipt does not prove. Nor does a receipt prove a period, which is by the
 * time in the payload.
 */
function givenLabelChecks(events: SavedReceipt['events'], { eventDigest, label, since }: Expected): Check[] {
  if (!eventDigest || label === undefined || since !== undefined) return [];
  const clauses = clausesOf(label);
  const event = events.find(({ labels = [] }) =>
    clauses.every((clause) => clause.some((one) => labels.includes(one))),
  );
  if (!event || clauses.length === 0) return [];
  return [passed('label', `version ${event.version} has ${describeQuery(clauses)}`)];
}

function formatSent({ payloadDigest, labels = [], tenant }: Sent): object {
  return { payloadDigest: encodeHex(payloadDigest), labels, tenant: formatTenant(tenant) };
}
