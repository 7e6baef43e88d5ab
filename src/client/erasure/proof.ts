// Writes a proof of erasure. It selects erasures by reason, so that it includes those of an
// interrupted run, whose events no query finds any more.
import { QedError } from '../../base/errors.ts';
import { erasureIn } from '../../verify/queries/erasure.ts';
import { END_OF_MATCHES, formatMatches, splitMatches } from '../../verify/queries/matches.ts';
import { tenantOrAll } from '../read-scope.ts';
import { proofLines } from '../save.ts';
import { type SavedPart } from '../../verify/live/run-query.ts';
import { type Session } from '../session.ts';
import { type TenantOption } from '../../verify/live/session.ts';
import { openSource } from '../../search/verify/chain-source.ts';
import { readRequest } from '../search/request.ts';
import { withRecord } from '../../verify/live/recorded-session.ts';

/**
 * Yields the lines of the proof. Covers all tenants if none is given. Throws unless the proof has
 * the `required` versions.
 */
export async function* erasureProof(
  session: Session,
  tenant: TenantOption | null | undefined,
  reason: string,
  required: readonly number[],
): AsyncGenerator<string, void> {
  const request = readRequest('label:qed:erasure', { ...tenantOrAll(tenant), order: 'asc' }, session.now());
  const source = await openSource(withRecord(session), request, false);
  const { pinned } = source;
  const size = pinned.signedSnapshot.snapshot.version + 1;
  const part = (response: object): SavedPart => ({
    kind: 'erasure',
    request: {},
    pinned,
    inputs: [{ response }],
  });

  async function* parts(): AsyncGenerator<SavedPart, void> {
    const found = new Set<number>();
    for await (const { events, proofs } of source.pages()) {
      const erasures = events
        .filter((event) => erasureIn(event)?.reason === reason)
        .map((event) => ({ ...event, tenant: undefined }));
      for (const { version } of erasures) found.add(version);
      for (const group of splitMatches(erasures))
        yield part(formatMatches(session.primitives.hash, group, proofs(), size));
    }
    if (found.size === 0 || !required.every((version) => found.has(version)))
      throw new QedError(
        'result-incomplete',
        'no proof was saved: the log lacks an erasure with this reason',
        {
          hint: 'List the erasures with qed search label:qed:erasure.',
        },
      );
    yield part(END_OF_MATCHES);
  }

  yield* proofLines(session, parts());
}
