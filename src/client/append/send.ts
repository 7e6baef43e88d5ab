// Sends an append. All its retries share one idempotency key, so it is logged once. The receipt in
// the response proves the events, their labels and tenants.
import { QedError } from '../../base/errors.ts';
import { isObject } from '../../base/json.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { formatSignedSnapshot, type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import {
  checkAppendResponse,
  incompleteChecks,
  parseAppendResponse,
  type SentEvent,
} from '../../protocol/proofs/receipt-verify.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { rootBefore } from '../../trees/history/verify.ts';
import { appendCheck, conclude, type Check, type Checked } from '../../verify/checks.ts';
import { formatSavedReceipt } from '../../verify/queries/receipt.ts';
import { saveProof } from '../save.ts';
import { acceptSnapshot, notRolledBack, withOrigin, type Session, type TenantOption } from '../session.ts';
import { type ApiRequest, type FirstAttempt } from '../transport/request-retry.ts';

interface Appended extends Checked {
  /**
   * True if inclusion is proven. The verdict can still be incomplete, because the log misdated the
   * events or did not store their payloads. Do not resend them.
   */
  readonly included: boolean;
  readonly writer: string;
  readonly time: number;
  readonly signedSnapshot: SignedSnapshot;
  /** The text of a saved proof for `verifyFile`: of all events, or only of the one at `index`. */
  readonly save: (index?: number) => Promise<string>;
  /** Makes `JSON.stringify` write digests in hex. That JSON is not a proof: use `save`. */
  readonly toJSON: () => object;
}

export interface Added extends Appended {
  /** The event's digest as logged, which is blinded for a named tenant. */
  readonly eventDigest: Uint8Array;
  readonly version: number;
}

export interface AddedBulk extends Appended {
  readonly eventDigests: readonly Uint8Array[];
  readonly versions: readonly number[];
  readonly versionFirst: number;
  readonly versionLast: number;
}

export interface Item {
  readonly payloadDigest: Uint8Array;
  readonly payload: Uint8Array | undefined;
  readonly labels: readonly string[] | undefined;
  readonly tenant: TenantOption | undefined;
  /** Only for the single event of a call. */
  readonly ifAbsent: true | undefined;
}

export interface Call {
  readonly items: readonly Item[];
  readonly idempotencyKey: Uint8Array;
  readonly createdAt: number | undefined;
  readonly until: number;
  readonly request: ApiRequest;
  /** For one small event: its JSON in a coalesced request. */
  readonly item: string | undefined;
}

/** What an earlier attempt of the call has found. */
export interface Progress {
  readonly first?: FirstAttempt | undefined;
  /** A stale receipt causes a retry, which can fail although this version is logged. */
  readonly logged?: number | undefined;
}

export function sendAlone(
  session: Session,
  call: Call,
  { first, logged }: Progress = {},
): Promise<AddedBulk> {
  return notRolledBack(session, async (attempt, since) => {
    const reply = await withOrigin(attempt, call.until, async (origin) => {
      const named = withHead(call.request, origin, (await session.head?.version()) ?? -1);
      const request = { ...named, isSmall: call.item !== undefined, first };
      first = undefined;
      return attempt.caller.callJson(request, call.until);
    });
    const response = readResponse(reply);
    [, logged] = response.versions;
    return resultOf(attempt, await acceptReceipt(attempt, response, [call], since), call, 0);
  }).catch((error: unknown) => {
    throw logged === undefined ? error : withAppendedHint(logged, error);
  });
}

/** Names the verified head, so that the response can prove consistency with it. */
export function withHead(request: ApiRequest, origin: ApiRequest['headers'], version: number): ApiRequest {
  const head = version < 0 ? {} : { 'qed-verified-version': String(version) };
  return { ...request, headers: { ...request.headers, ...origin, ...head } };
}

export function readResponse(json: unknown) {
  if (!isObject(json)) return { ...parseAppendResponse(json), incremental: undefined };
  const { incremental, ...appended } = json;
  return { ...parseAppendResponse(appended), incremental };
}

/** Verifies the receipt of one call, or of several calls with one event each. */
export async function acceptReceipt(
  session: Session,
  response: ReturnType<typeof readResponse>,
  calls: readonly Call[],
  since: number,
) {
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

/** Runs after the append, because the first event of a tenant creates the tenant secret. */
async function sentEvents(session: Session, items: readonly Item[]): Promise<readonly SentEvent[]> {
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

/** The result of the call whose events begin at `start`. It reveals nothing of the other calls. */
export function resultOf(
  session: Session,
  { response, sent, events, pinned, now }: Awaited<ReturnType<typeof acceptReceipt>>,
  { items, idempotencyKey, createdAt }: Call,
  start: number,
): AddedBulk {
  const { writer, time } = response.receipt;
  const end = start + items.length;
  const own = events.slice(start, end);
  const [from, to] = [own[0]!.version, own.at(-1)!.version];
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
    // Copied, because the digests of all calls share a buffer.
    eventDigests: own.map(({ eventDigest }) => eventDigest.slice()),
    versions: own.map(({ version }) => version),
    versionFirst: from,
    versionLast: to,
    included: session.trust !== undefined && incomplete.every(({ code }) => code !== 'receipt-keyless'),
    writer,
    time,
    signedSnapshot: response.signedSnapshot,
    async save(index) {
      if (index !== undefined && !(Number.isInteger(index) && own[index]))
        throw new QedError('bad-request', `the append has no event at index ${index}`);
      const all = events.map((event, i) => ({ ...event, ...sent[i]! }));
      const only = own.length === 1 ? start : index;
      const { request, ...input } = formatSavedReceipt(session.primitives.hash, response, all, only);
      return saveProof(session, [{ kind: 'receipt', request, pinned, inputs: [input] }]);
    },
    toJSON: addedBulkJson,
    ...conclude(session, ['append'], [...pinned.checks, appendCheck({ from, to }), ...open]),
  };
}

export function addedJson(this: Added): object {
  return { ...appendedJson(this), eventDigest: encodeHex(this.eventDigest) };
}

function addedBulkJson(this: AddedBulk): object {
  return { ...appendedJson(this), eventDigests: this.eventDigests.map((digest) => encodeHex(digest)) };
}

function appendedJson({ save: _save, toJSON: _toJSON, ...fields }: Appended): object {
  return { ...fields, signedSnapshot: formatSignedSnapshot(fields.signedSnapshot) };
}

const APPENDED_HINT =
  'The events may or may not be logged. Request a membership proof before you add them again.';

/**
 * Adds a hint when verification could not complete. A retry may duplicate the events, but a proxy
 * can also forge the response, so they may not be logged.
 */
export function withAppendedHint(version: number, error: unknown): unknown {
  if (!(error instanceof QedError) || error.kind === 'verification') return error;
  const message = `cannot verify that the log accepted the events up to version ${version}: ${error.message}`;
  return new QedError(error.code, message, { hint: APPENDED_HINT, cause: error });
}

/** True if an append may have taken effect, although the log was unavailable to complete it. */
export function mayBeLogged(error: unknown): boolean {
  return error instanceof QedError && (error.code === 'outcome-unknown' || error.hint === APPENDED_HINT);
}
