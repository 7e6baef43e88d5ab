// After a recovery, proves that the log continues the trust file's newest `past` root and the heads
// that the agent saved under earlier origins. A mismatch involves two keys, so it is not a fork.
import { QedError } from '../../../src/base/errors.ts';
import { formatSignedSnapshot, parseIncremental } from '../../../src/protocol/proofs/proof.ts';
import { checkConsistency } from '../../../src/trees/history/verify.ts';
import { continuity, historyLost, type Head, type RequiredPrefix } from '../../../src/verify/head.ts';
import { type TrustRoot } from '../../../src/verify/trust.ts';
import { type LogClient } from '../log/log-client.ts';
import { type WatchContext } from '../log/watch-context.ts';
import { type SavedHead } from './saved-heads.ts';

/** Rejects unless every link is proven. The caller can then delete the earlier heads. */
export async function linkOrigins(
  { trust, primitives, conditions }: WatchContext & { readonly trust: TrustRoot },
  client: Pick<LogClient, 'incremental'>,
  earlier: readonly SavedHead[],
  live: Head,
): Promise<void> {
  async function prove({ size, root, code }: RequiredPrefix): Promise<void> {
    const hashes =
      size < live.size ? parseIncremental(await client.incremental(size - 1, live.size - 1)).hashes : [];
    if (size <= live.size && checkConsistency(primitives.hash, size, root, live.size, live.root, hashes))
      return;
    throw new QedError(
      code,
      `${live.origin} does not prove that it continues the ${size} events from before its recovery; check the trust file, and audit the log`,
    );
  }

  for (const stored of [undefined, ...earlier]) {
    for (const prefix of continuity(trust, stored?.head, live).prefixes) await prove(prefix);
  }
  for (const { head } of earlier.toSorted((a, b) => b.head.size - a.head.size)) {
    const { lostAfter } = continuity(trust, head, live);
    if (!lostAfter) continue;
    const { code, message } = historyLost(head, lostAfter);
    // The operator has declared the loss, so its alert does not stay open.
    conditions.set('inconsistent', 'recovery', {
      code,
      message,
      evidence: formatSignedSnapshot(head.signed),
    });
    conditions.set('inconsistent', 'recovery');
    return;
  }
}
