// Reads events again whose versions are known, without a scan.
import { LIST_ENTRIES_MAX } from '../../core/protocol/proofs/list-proof.ts';
import { latest } from '../../core/verify/live/accept-snapshot.ts';
import { mapConcurrently } from '../../core/verify/live/map-concurrently.ts';
import { withRecord } from '../../core/verify/live/recorded-session.ts';
import { queryContext, runQuery } from '../../core/verify/live/run-query.ts';
import { type TenantOption } from '../../core/verify/live/session.ts';
import { selectionQuery } from '../../core/verify/queries/range.ts';
import { findByLabel } from '../find.ts';
import { type Session } from '../session.ts';
import { rangesOf } from './ranges.ts';

/** Yields the events at these ascending versions, in the latest snapshot. Needs an unbound key. */
export async function* readVersions(session: Session, versions: readonly number[], signal?: AbortSignal) {
  const recorded = withRecord(session);
  const pinned = await latest(recorded);
  const context = { ...queryContext(recorded), snapshot: pinned.signedSnapshot.snapshot };
  for (let done = 0; done < versions.length;) {
    signal?.throwIfAborted();
    const query = selectionQuery(versions.slice(done, done + LIST_ENTRIES_MAX), context);
    const { result } = await runQuery(recorded, query, { pinned, signal });
    done += result.events.length;
    yield { ...result, pinned };
  }
}

/** Counts the ascending versions whose erasure the log does not prove. */
export async function countUnerased(
  session: Session,
  tenant: TenantOption | null | undefined,
  versions: readonly number[],
  signal: AbortSignal | undefined,
): Promise<number> {
  let erased = 0;
  if (session.isBound) {
    // A bound key can read only along its tenant's chain.
    await mapConcurrently(rangesOf(versions), async ([from, to]) => {
      signal?.throwIfAborted();
      for await (const { payloadStatus } of findByLabel(session, [], { tenant: tenant ?? null, from, to }))
        if (payloadStatus === 'erased') erased++;
    });
  } else {
    for await (const { events } of readVersions(session, versions, signal))
      erased += events.filter(({ status }) => status === 'erased').length;
  }
  return versions.length - erased;
}
