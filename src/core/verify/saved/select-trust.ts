// Chooses the trust file for a saved file, when the caller has given several.
import { ifValid } from '../../base/errors.ts';
import { formatVkey } from '../../crypto/vkey.ts';
import { type Primitives } from '../../protocol/proofs/verify.ts';
import { needsQuorum } from '../checks.ts';
import { listedKey, openHead, pastOf, type Head } from '../head.ts';
import { cutOf, isRevoked } from '../relate.ts';
import { type TrustRoot } from '../trust.ts';
import { declaredVkey, startsProof } from './format.ts';
import { readHeader } from './replay.ts';

/**
 * The trust file with the key of the file that starts with this line. If several have that key, the
 * strictest applies, so that an outdated one cannot hide a revocation or a loss.
 */
export function selectTrust(
  trusts: readonly TrustRoot[],
  firstLine: string,
  { verify }: Primitives,
): TrustRoot | undefined {
  if (!startsProof(firstLine)) return trusts.find((trust) => listedKey(trust, declaredVkey(firstLine)));
  const candidates = trusts.flatMap((trust) => {
    const head = ifValid(() => openHead(trust, readHeader(firstLine).head.checkpoint, 'stored', verify));
    return head ? [{ trust, strictness: strictnessOf(trust, head) }] : [];
  });
  return candidates.toSorted((a, b) => b.strictness - a.strictness)[0]?.trust;
}

/** Each condition outweighs all that follow it. */
function strictnessOf(trust: TrustRoot, head: Head): number {
  const conditions = [
    isRevoked(trust, head),
    cutOf(trust, head),
    needsQuorum(trust.policy),
    pastOf(trust, head),
  ];
  return conditions.reduce((rank: number, holds) => 2 * rank + (holds ? 1 : 0), 0);
}

/** True if a trust file lists the key of this head, and none has revoked it. */
export function isUnrevoked(trusts: readonly TrustRoot[], head: Head): boolean {
  const listing = trusts.filter((trust) => listedKey(trust, formatVkey(head.key)));
  return listing.length > 0 && listing.every((trust) => !isRevoked(trust, head));
}
