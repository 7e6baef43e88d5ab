// Decides whether the log under a viewer link's new key continues what the browser saw under
// earlier keys. See "Comparing checkpoints" in the specification. A link has no trust file, so only
// a consistency proof counts. No proof says who holds the new key.
import { parseSignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { headSource, latest } from '../../../core/verify/live/accept-snapshot.ts';
import { deadline, type VerifierSession } from '../../../core/verify/live/session.ts';
import { ONE_KEY, relateByProof } from '../../../core/verify/relate.ts';
import { headOf, openSnapshot } from '../../../core/verify/snapshot-head.ts';
import { parseTrust } from '../../../core/verify/trust.ts';
import { type EarlierVisit } from '../../shared/trust.ts';

/**
 * True if the log extends the head of every visit. Rejects if a head is invalid, or a proof is
 * refused. `session` must verify, and share the page's head store, so that a node cannot prove one
 * history here and show another.
 */
export async function continuesVisits(
  session: VerifierSession,
  visits: readonly EarlierVisit[],
): Promise<boolean> {
  const { primitives, trust } = session;
  const source = headSource(session, deadline(session));
  const live = headOf(trust!.log, (await latest(session)).signedSnapshot);
  for (const { vkey, head } of visits) {
    const kept = openSnapshot(parseTrust(vkey), parseSignedSnapshot(head), 'stored', primitives);
    const relation = await relateByProof(ONE_KEY, kept, live, source, primitives.hash);
    if (relation.kind !== 'extends') return false;
  }
  return true;
}
