// After a recovery, proves that the log continues the trust file's newest `past` root and the heads
// that the agent saved under earlier origins. A mismatch involves two keys, so it is not a fork.
import { QedError } from '../../../src/core/base/errors.ts';
import { formatSignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { historyLost, type Head } from '../../../src/core/verify/head.ts';
import { type TrustRoot } from '../../../src/core/verify/trust.ts';
import { type LogClient } from '../log/log-client.ts';
import { type WatchContext } from '../log/watch-context.ts';
import { type SavedHead } from './saved-heads.ts';
import { keyChangeError, relateByProof, type Kept } from '../../../src/core/verify/relate.ts';

/** Rejects unless every link is proven. The caller can then delete the earlier heads. */
export async function linkOrigins(
  { trust, primitives, conditions }: WatchContext & { readonly trust: TrustRoot },
  client: Pick<LogClient, 'incremental'>,
  earlier: readonly SavedHead[],
  live: Head,
): Promise<void> {
  // Agents ignore the standby key.
  const keys = { ...trust, next: undefined };
  const relationOf = (kept: Kept) => relateByProof(keys, kept, live, client, primitives.hash);
  const notContinued = ({ size }: Kept) =>
    `${live.origin} does not prove that it continues the ${size} events from before its recovery`;
  const mismatch = (kept: Kept) =>
    new QedError('consistency-mismatch', `${notContinued(kept)}; check the trust file, and audit the log`);

  const [past] = trust.past;
  if (past && (await relationOf(past)).kind !== 'extends') throw mismatch(past);
  const disowned = [];
  for (const { head } of earlier.toSorted((a, b) => b.head.size - a.head.size)) {
    const relation = await relationOf(head);
    if (relation.kind === 'extends') continue;
    const error =
      relation.kind === 'cut'
        ? historyLost(head, relation.cut)
        : keyChangeError(relation, notContinued(head));
    if (!error) throw mismatch(head);
    disowned.push({ code: error.code, message: error.message, evidence: formatSignedSnapshot(head.signed) });
  }
  if (disowned.length === 0) return;
  // The operator has declared the loss or the theft, so its alert does not stay open.
  conditions.set('inconsistent', 'recovery', disowned[0]);
  conditions.set('inconsistent', 'recovery');
}
