// Decides whether an event of one export belongs in another.
//
// Only the event's proven header counts, never its payload or its time. The other file names its
// chains in its request, but it verifies only if its proofs are for exactly those chains.
import { usage } from '../../../base/errors.ts';
import { equalBytes } from '../../../crypto/encoding.ts';
import { type Hash } from '../../../crypto/hash.ts';
import { KIND, kindOfChainName } from '../../../protocol/entry-kinds.ts';
import { checkLabelText } from '../../../protocol/labels.ts';
import { createMatcher } from '../../../protocol/proofs/chain-query.ts';
import { type VerifiedEvent } from '../../../protocol/proofs/payloads.ts';
import { guarded } from '../../../protocol/proofs/proof.ts';
import { tenantIdOf, type Tenant } from '../../../protocol/tenant.ts';
import { type Clauses } from '../../queries/label-run.ts';
import { readLabelRequest } from '../../queries/label.ts';
import { type Expected } from '../kind.ts';
import { type ProofHeader } from '../replay.ts';

/** The events that a file is complete for, within its versions. */
export type Selection =
  | { readonly kind: 'all' | 'none' }
  | { readonly kind: 'chains'; readonly clauses: Clauses; readonly tenant: Tenant | undefined };

/** Throws unless the file is an export with a well-formed request. */
export function selectionOf({ kind, request }: ProofHeader, expected: Expected, hash: Hash): Selection {
  if (kind === 'range') return { kind: 'all' };
  if (kind === 'matches' || kind === 'erasure') return { kind: 'none' };
  if (kind !== 'label') throw notAnExport();
  const parsed = guarded(() => readLabelRequest(hash, request, expected));
  // An invalid label would otherwise fail the reading of another file.
  parsed.clauses.flat().forEach(checkLabelText);
  return { kind: 'chains', clauses: parsed.clauses, tenant: parsed.tenant };
}

export const notAnExport = () => usage('the file is not an export with proofs of its events');

/** True if the files are for tenants with different IDs, so that they can share no event. */
export function haveOtherTenants(one: Selection, other: Selection): boolean {
  return (
    one.kind === 'chains' &&
    other.kind === 'chains' &&
    !equalBytes(tenantIdOf(one.tenant), tenantIdOf(other.tenant))
  );
}

/**
 * Returns a test for whether `other` selects an event of `own`. If `haveOtherTenants`, the test
 * says whether the same labels would select the event in its own tenant, which proves nothing.
 */
export function selectionTest(
  own: Selection,
  other: Selection,
  hash: Hash,
): (event: VerifiedEvent) => boolean {
  if (other.kind !== 'chains') return () => other.kind === 'all';
  const { tenant } = own.kind === 'chains' ? own : other;
  const systemKind = kindOfChainName(other.clauses[0]?.[0] ?? '');
  const hasLabels = createMatcher(hash, systemKind === undefined ? other.clauses : [], tenant);
  return ({ kind, decodedHeader: header }) =>
    header !== undefined &&
    kind === (systemKind ?? KIND.client) &&
    equalBytes(header.tenantId, tenantIdOf(tenant)) &&
    hasLabels(header);
}
