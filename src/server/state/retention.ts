// The only statement of which payloads a node must keep. Everything that deletes a payload, gives
// up looking for one, or reports one as lost asks here, so that no two of them can disagree.
// docs/design/storage.md lists them.
import { encodeHex, readU64 } from '../../core/crypto/encoding.ts';
import { HEADER_EXPIRES_AT, HEADER_TENANT_AT, type Header } from '../../core/protocol/header.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { outlivesExpiry, suspensionOf } from '../../core/protocol/system-events/retention.ts';
import { TENANT_ID_BYTES } from '../../core/protocol/tenant.ts';

/**
 * - `required`: it must exist. If it is missing, that is a loss.
 * - `optional`: a hold began after its expiry. It must not be deleted now, but may be gone already.
 * - `deletable`: it is erased or has expired. It must go, and no copy may bring it back.
 */
export type Retention = 'required' | 'optional' | 'deletable';

export interface RetainedEvent extends Pick<Header, 'expiresAt' | 'tenantId'> {
  readonly isErased: boolean;
}

/** What the rule reads from a log. The header must be local, or loaded. */
export interface RetentionSource {
  readonly entries: { readonly header: (version: number) => Uint8Array };
  readonly payloads: { readonly erasedBy: (version: number) => number | undefined };
  readonly view: LogView;
}

/**
 * Judges the stored payload of a client event. `view` must have every policy up to `cutoff`, which
 * is not so during an import. To delete, take the cutoff from `Node.expiryCutoff`: it guarantees
 * that, and is 0 if it cannot. A local clock is good enough only for deciding to keep.
 */
export function retentionOf(event: RetainedEvent, view: LogView, cutoff: number): Retention {
  const { isErased, expiresAt, tenantId } = event;
  // A hold rejects erasures, so one that is logged is final.
  if (isErased) return 'deletable';
  if (expiresAt === 0 || expiresAt > cutoff) return 'required';
  const suspension = suspensionOf(view, tenantId);
  if (outlivesExpiry(expiresAt, suspension, cutoff)) return 'required';
  // Only a legal hold keeps what had expired before it. A longer lifetime would otherwise preserve
  // for years, on a node that was down, what the others have deleted.
  return suspension?.until === Infinity ? 'optional' : 'deletable';
}

/** `retentionOf` for a version of the log. */
export function retentionAt(log: RetentionSource, version: number, cutoff: number): Retention {
  const header = log.entries.header(version);
  const event = {
    isErased: log.payloads.erasedBy(version) !== undefined,
    expiresAt: readU64(header, HEADER_EXPIRES_AT)!,
    tenantId: tenantIdIn(header),
  };
  return retentionOf(event, log.view, cutoff);
}

export function isRequired(log: RetentionSource, version: number, cutoff: number): boolean {
  return retentionAt(log, version, cutoff) === 'required';
}

export function tenantIdIn(header: Uint8Array): Uint8Array {
  return header.subarray(HEADER_TENANT_AT, HEADER_TENANT_AT + TENANT_ID_BYTES);
}

/** False if no policy suspends any expiry at this cutoff, so that no payload need be judged. */
export function hasSuspension({ policySummary }: LogView, cutoff: number): boolean {
  return policySummary.holds > 0 || policySummary.keepUntil > cutoff;
}

/**
 * Judges payloads for expiry, and tells when one that it has kept becomes deletable. Until then,
 * expiry need not read their files again, however many other policies change.
 *
 * Payloads are judged by the deadline of their file: the latest expiry in it. Columns and the
 * archive know no more than that, and must keep the same payloads as the segments.
 */
export class ExpiryJudge {
  /** The earliest kept deadline of each tenant, which is the first to become deletable. */
  readonly #kept = new Map<string, RetainedEvent>();
  /** Under these policies, nothing in `#kept` becomes deletable before this cutoff. */
  #checked: { readonly policies: LogView['policies']; readonly until: number } | undefined;
  #revision = 0;

  isDeletable(tenantId: Uint8Array, deadline: number, view: LogView, cutoff: number): boolean {
    const event = { tenantId, expiresAt: deadline, isErased: false };
    if (retentionOf(event, view, cutoff) === 'deletable') return true;
    if (deadline === 0 || deadline > cutoff) return false;
    const tenant = encodeHex(tenantId);
    if (deadline < (this.#kept.get(tenant)?.expiresAt ?? Infinity)) {
      this.#kept.set(tenant, { ...event, tenantId: Uint8Array.from(tenantId) });
      this.#checked = undefined;
    }
    return false;
  }

  /** A number that rises once a kept payload is deletable. All must then be judged again. */
  revision(view: LogView, cutoff: number): number {
    if (this.#checked?.policies === view.policies && cutoff < this.#checked.until) return this.#revision;
    let until = Infinity;
    for (const event of this.#kept.values()) {
      if (retentionOf(event, view, cutoff) === 'deletable') {
        this.reset();
        return this.#revision;
      }
      const suspension = suspensionOf(view, event.tenantId);
      // A suspension that is dated in the future covers less once its date has come.
      const isSettled = suspension !== null && Math.max(suspension.since, event.expiresAt) <= cutoff;
      until = Math.min(until, isSettled ? suspension.until : cutoff);
    }
    this.#checked = { policies: view.policies, until };
    return this.#revision;
  }

  /** Raises the revision. */
  reset(): void {
    this.#kept.clear();
    this.#checked = undefined;
    this.#revision += 1;
  }
}
