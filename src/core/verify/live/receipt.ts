// Verifies the response to an append: its receipt proves the events, their labels and tenants.
import { isObject, itemsOf } from '../../base/json.ts';
import { isRuleName } from '../../protocol/label-rules/rule.ts';
import {
  checkAppendResponse,
  incompleteChecks,
  parseAppendResponse,
  type SentEvent,
  type ReceiptEvent,
} from '../../protocol/proofs/receipt-verify.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { rootBefore } from '../../trees/history/verify.ts';
import { appendCheck, conclude, type Check, type Checked } from '../checks.ts';
import { acceptSnapshot } from './accept-snapshot.ts';
import { type TenantOption, type VerifierSession, type AcceptedSnapshot } from './session.ts';

export interface SentItem {
  readonly payloadDigest: Uint8Array;
  readonly payload: Uint8Array | undefined;
  readonly labels: readonly string[] | undefined;
  readonly tenant: TenantOption | undefined;
}

/** What the client has sent, and a receipt must match. */
export interface SentAppend {
  readonly items: readonly SentItem[];
  readonly idempotencyKey: Uint8Array;
  readonly createdAt: number | undefined;
  readonly until: number;
}

/** A receipt that matches the request, in an accepted snapshot. */
export interface AcceptedReceipt {
  readonly response: ReturnType<typeof readResponse>;
  readonly sent: readonly SentEvent[];
  /** The logged events, in the order of `sent`. */
  readonly events: readonly ReceiptEvent[];
  readonly pinned: AcceptedSnapshot;
  /** The time of the check, in Unix milliseconds. */
  readonly now: number;
}

export function readResponse(json: unknown) {
  if (!isObject(json)) return { ...parseAppendResponse(json), incremental: undefined, unindexed: [] };
  const { incremental, unindexed, ...appended } = json;
  return { ...parseAppendResponse(appended), incremental, unindexed: itemsOf(unindexed).filter(isRuleName) };
}

/** Verifies the receipt of one call, or of several calls with one event each. */
export async function acceptReceipt(
  session: VerifierSession,
  response: ReturnType<typeof readResponse>,
  calls: readonly SentAppend[],
  since: number,
): Promise<AcceptedReceipt> {
  const { hash } = session.primitives;
  const { receipt, signedSnapshot, incremental } = response;
  const { idempotencyKey, until } = calls[0]!;
  const sent = await sentEvents(
    session,
    calls.flatMap(({ items }) => items),
  );
  const eventKeys = calls.length > 1 ? calls.map((call) => call.idempotencyKey) : undefined;
  const query = { events: sent, idempotencyKey, eventKeys, now: session.now(), credential: session.writer };
  const { events } = checkAppendResponse(response, query, hash);
  const from = receipt.version;
  const prefix =
    from === 0 ? undefined : { version: from - 1, historyDigest: rootBefore(hash, from, receipt.history) };
  const pinned = await acceptSnapshot(session, signedSnapshot, since, until, { prefix, incremental });
  return { response, sent, events, pinned, now: query.now };
}

/**
 * Resolves the tenants of the sent events. This runs after the append, because the first event of a
 * tenant creates the tenant secret.
 */
async function sentEvents(
  session: VerifierSession,
  items: readonly SentItem[],
): Promise<readonly SentEvent[]> {
  const tenants = new Map<TenantOption | undefined, Tenant | undefined>();
  for (const { tenant } of items)
    if (!tenants.has(tenant)) tenants.set(tenant, await session.resolveTenant(tenant));
  return items.map(({ payloadDigest, payload, labels, tenant }) => ({
    payloadDigest,
    isPayloadSent: payload !== undefined,
    labels,
    tenant: tenants.get(tenant),
  }));
}

/** The verdict on the append whose events begin at index `start` of the receipt. */
export function concludeAppend(
  session: VerifierSession,
  { response, sent, events, pinned, now }: AcceptedReceipt,
  { items, idempotencyKey, createdAt }: SentAppend,
  start: number,
): Checked & { readonly included: boolean } {
  const { time } = response.receipt;
  const end = start + items.length;
  const own = events.slice(start, end);
  const from = own[0]!.version;
  const to = own.at(-1)!.version;
  const query = { events: sent.slice(start, end), idempotencyKey, createdAt, now };
  const incomplete = incompleteChecks(
    { version: from, time },
    query,
    own.map(({ header }) => header),
  );
  const open = incomplete.map(({ code, message, hint }): Check => ({
    name: 'append',
    status: 'incomplete',
    code,
    message: hint === undefined ? message : `${message}. ${hint}`,
  }));
  return {
    included: session.trust !== undefined && incomplete.every(({ code }) => code !== 'receipt-keyless'),
    ...conclude(session, ['append'], [...pinned.checks, appendCheck({ from, to }), ...open]),
  };
}
