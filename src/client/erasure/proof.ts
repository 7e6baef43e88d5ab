// Writes a proof of erasure. It selects erasures by reason, so that it includes those of an
// interrupted run, whose events no query finds any more.
import { QedError } from '../../core/base/errors.ts';
import { type VerifiedEvent } from '../../core/protocol/proofs/payloads.ts';
import { erasureIn, type ErasureCoverage } from '../../core/verify/queries/erasure.ts';
import {
  END_OF_MATCHES,
  formatMatches,
  splitMatches,
  type PageProof,
} from '../../core/verify/queries/matches.ts';
import { tenantOrAll } from '../read-scope.ts';
import { proofLines } from '../save.ts';
import { type SavedPart } from '../../core/verify/live/run-query.ts';
import { type Session } from '../session.ts';
import { type AcceptedSnapshot, type TenantOption } from '../../core/verify/live/session.ts';
import { openSource } from '../../core/search/verify/chain-source.ts';
import { readRequest } from '../search/request.ts';
import { withRecord } from '../../core/verify/live/recorded-session.ts';
import { readVersions } from './reread.ts';

/** Verified events. All pages of a proof are from one snapshot. */
interface Page {
  readonly pinned: AcceptedSnapshot;
  readonly events: readonly VerifiedEvent[];
  readonly proofs: () => readonly PageProof[];
}

/**
 * Yields the lines of the proof. Covers all tenants if none is given, which takes a scan. Throws
 * unless the proof has the `required` versions. The file states the `coverage`.
 */
export function erasureProof(
  session: Session,
  tenant: TenantOption | null | undefined,
  reason: string,
  required: readonly number[],
  coverage: ErasureCoverage = {},
): AsyncGenerator<string, void> {
  async function* pages(): AsyncGenerator<Page, void> {
    const request = readRequest('label:qed:erasure', { ...tenantOrAll(tenant), order: 'asc' }, session.now());
    const source = await openSource(withRecord(session), request, false);
    for await (const page of source.pages('save')) yield { ...page, pinned: source.pinned };
  }
  return proofLines(session, partsOf(session, pages(), reason, required, coverage));
}

/** Like `erasureProof`, for erasures whose versions are known. */
export function proofOfVersions(
  session: Session,
  reason: string,
  versions: readonly number[],
  coverage: ErasureCoverage = {},
): AsyncGenerator<string, void> {
  async function* pages(): AsyncGenerator<Page, void> {
    const ascending = [...new Set(versions)].sort((a, b) => a - b);
    for await (const page of readVersions(session, ascending)) yield { ...page, proofs: () => [page.proof] };
  }
  return proofLines(session, partsOf(session, pages(), reason, versions, coverage));
}

async function* partsOf(
  session: Session,
  pages: AsyncIterable<Page>,
  reason: string,
  required: readonly number[],
  coverage: ErasureCoverage,
): AsyncGenerator<SavedPart, void> {
  const found = new Set<number>();
  let head: Omit<SavedPart, 'inputs'> | undefined;
  for await (const { pinned, events, proofs } of pages) {
    const size = pinned.signedSnapshot.snapshot.version + 1;
    const erasures = events
      .filter((event) => erasureIn(event)?.reason === reason)
      .map((event) => ({ ...event, tenant: undefined }));
    for (const { version } of erasures) found.add(version);
    for (const group of splitMatches(erasures)) {
      head ??= { kind: 'erasure', request: coverage, pinned };
      yield {
        ...head,
        inputs: [{ response: formatMatches(session.primitives.hash, group, proofs(), size) }],
      };
    }
  }
  if (!head || !required.every((version) => found.has(version)))
    throw new QedError('result-incomplete', 'no proof was saved: the log lacks an erasure with this reason', {
      hint: 'List the erasures with qed search label:qed:erasure.',
    });
  yield { ...head, inputs: [{ response: END_OF_MATCHES }] };
}
