// Events as the SDK returns them, and the payload counts of a verdict.
import { decodeUtf8, encodeBase64, encodeHex } from '../crypto/encoding.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { labelLinksOf } from '../protocol/header.ts';
import {
  labelsOf,
  lacksLabels,
  payloadsCheck,
  type PayloadCounts,
  type PayloadStatus,
  type ProvenErasure,
  type VerifiedEvent,
} from '../protocol/proofs/payloads.ts';
import { isDefaultTenant } from '../protocol/tenant.ts';
import { type Check } from './checks.ts';

/**
 * A logged event. `JSON.stringify` gives the format of `qed search --json`, which has `payload` as
 * text, or else `payloadBase64`.
 */
export interface LoggedEvent {
  readonly version: number;
  /** When the event was logged: Unix time in milliseconds, by the log's clock. */
  readonly time: number;
  /** 0 for a client event, otherwise the type of system event. */
  readonly kind: number;
  readonly eventDigest: Uint8Array;
  /** The payload's bytes. If they are undefined, `payloadStatus` gives the reason. */
  readonly payload: Uint8Array | undefined;
  /** The payload as text. Undefined if it is missing or not valid UTF-8. */
  readonly text: string | undefined;
  /** `present`, or the reason why `payload` is undefined. */
  readonly payloadStatus: PayloadStatus | 'not-requested';
  readonly erasure: Pick<ProvenErasure, 'version' | 'time' | 'writer' | 'reason'> | undefined;
  /**
   * All label names, or undefined if they are unknown.
   * Names are removed with the payload, and may be omitted for a large one.
   */
  readonly labels: readonly string[] | undefined;
  /** What remains of the labels of an erased or expired event. Undefined for other events. */
  readonly labelDigests?: readonly Uint8Array[] | undefined;
  /** How many of the labels the writer gave; the rest are derived. Undefined without a header. */
  readonly givenLabelCount: number | undefined;
  /**
   * The tenant's name. Undefined for the default tenant, and without a payload unless a search
   * names the tenant.
   */
  readonly tenant: string | undefined;
  /**
   * The tenant ID, in hex, by which retention policies and access events identify a tenant.
   * Undefined for the default tenant, and without a header. In JSON, only a policy has it.
   */
  readonly tenantId?: string | undefined;
  /** The credential name, according to the log. Undefined without a header. */
  readonly writer: string | undefined;
  /** When the payload expires; 0 for never. Undefined without a header. */
  readonly expiresAt: number | undefined;
  /** Whether the event is proven. False without trust, and if the payload is withheld. */
  readonly verified: boolean;
}

/**
 * Converts a verified event to its public form. Copies the bytes, so that a retained event does not
 * retain its page.
 */
export function asLogged(event: VerifiedEvent, isTrusted: boolean): LoggedEvent {
  const { version, time, kind, eventDigest, payload, status, erasure, decodedHeader: header } = event;
  const logged: LoggedEvent = {
    version,
    time,
    kind,
    eventDigest: eventDigest.slice(),
    payload: payload?.slice(),
    text: payload && decodeUtf8(payload),
    payloadStatus: status ?? 'not-requested',
    erasure: erasure && {
      version: erasure.version,
      time: erasure.time,
      writer: erasure.writer,
      reason: erasure.reason,
    },
    labels: labelsOf(event),
    labelDigests:
      header && (status === 'erased' || status === 'expired')
        ? labelLinksOf(header).map(({ labelDigest }) => labelDigest.slice())
        : undefined,
    tenant: event.tenant?.name,
    tenantId: header && !isDefaultTenant(header.tenantId) ? encodeHex(header.tenantId) : undefined,
    givenLabelCount: header?.given.length,
    writer: header?.writer,
    expiresAt: header?.expiresAt,
    verified: isTrusted && status !== 'withheld',
  };
  // `toJSON` is not enumerable, because a function cannot be sent to a worker.
  return Object.defineProperty(logged, 'toJSON', { value: toJSON });
}

/** The JSON form of an event. It keeps the fields that `search` and `event` add. */
function toJSON(this: LoggedEvent & { readonly eventTime?: number; readonly verdict?: object }): object {
  return { ...eventJson(this), eventTime: this.eventTime, verified: this.verified, verdict: this.verdict };
}

export function eventJson({
  version,
  time,
  eventDigest,
  payload,
  text,
  kind,
  payloadStatus,
  erasure,
  labels,
  tenant,
  tenantId,
  writer,
}: LoggedEvent): object {
  const content =
    text === undefined ? payload && { payloadBase64: encodeBase64(payload) } : { payload: text };
  return {
    version,
    time,
    eventDigest: encodeHex(eventDigest),
    ...content,
    kind,
    payloadStatus,
    erasure,
    labels,
    ...(lacksLabels({ payloadStatus, labels }) && { labelsMissing: true }),
    tenant,
    tenantId: policyTenantId({ kind, tenantId }),
    writer,
  };
}

/** The tenant ID of one tenant's retention policy. Without it, the policy would look log-wide. */
export function policyTenantId({
  kind,
  tenantId,
}: Pick<LoggedEvent, 'kind' | 'tenantId'>): string | undefined {
  return kind === KIND.retention ? tenantId : undefined;
}

/** An event's tenant in tables and headings: its name, or else the ID that a policy has. */
export function shownTenant(event: LoggedEvent): string | undefined {
  const id = policyTenantId(event);
  return event.tenant ?? (id && `ID ${id}`);
}

export function countsCheck(counts: PayloadCounts): Check {
  return { ...payloadsCheck(counts), payloads: { ...counts } };
}
