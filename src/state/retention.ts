// The only statement of which payloads a node must keep. Everything that deletes a payload, gives
// up looking for one, or reports one as lost asks here, so that no two of them can disagree.
// docs/design/storage.md lists them.
import { readU64 } from '../crypto/encoding.ts';
import { HEADER_EXPIRES_AT, HEADER_TENANT_AT, type Header } from '../protocol/header.ts';
import { type LogView } from '../protocol/system-events/index.ts';
import { heldSince, outlivesExpiry } from '../protocol/system-events/retention.ts';
import { TENANT_ID_BYTES } from '../protocol/tenant.ts';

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
 * Judges the stored payload of a client event. `view` must have every hold up to `cutoff`, which
 * is not so during an import. To delete, take the cutoff from `Node.expiryCutoff`: it guarantees
 * that, and is 0 if it cannot. A local clock is good enough only for deciding to keep.
 */
export function retentionOf(event: RetainedEvent, view: LogView, cutoff: number): Retention {
  const { isErased, expiresAt, tenantId } = event;
  // A hold rejects erasures, so one that is logged is final.
  if (isErased) return 'deletable';
  if (expiresAt === 0 || expiresAt > cutoff) return 'required';
  const holdStart = heldSince(view, tenantId);
  if (holdStart === null) return 'deletable';
  return outlivesExpiry(expiresAt, holdStart, cutoff) ? 'required' : 'optional';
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
