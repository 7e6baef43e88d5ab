// Ranges are finite and never released, so a bound key must not be able to claim them all, or one
// that someone else needs. The lower half is therefore for unbound keys, which choose their
// numbers. Bound keys cannot choose, so no tenant depends on a particular number in the upper half.
// An application's key counts as a bound one.
//
// These are rules of admission. Replay accepts any first claim, so existing logs stay valid.
import { QedError } from '../../../core/base/errors.ts';
import { type Node } from '../../runtime/node.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { gatewayClaimEvent } from '../../../core/protocol/system-events/gateway-claim.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { type Pause } from '../../../core/base/clock.ts';

export const CLAIMS_MAX = 256;
/** A bound key can claim only the first free range from here on. */
export const BOUND_RANGE_MIN = 32_768;

/** Runs `claim`, unless the key with this name has used up its quota. */
type ClaimQuota = (name: string, pause: Pause, claim: () => Promise<unknown>) => Promise<unknown>;

/** Counts logged claims, so the quota holds across nodes and restarts. */
export function createClaimQuota(reader: Node['reader']): ClaimQuota {
  const counts = new Map<string | undefined, number>();
  let from = 0;
  const claims = new Mutex();

  async function countNewClaims(pause: Pause): Promise<void> {
    for (;;) {
      await pause();
      const { proof } = await reader.chain({
        kind: gatewayClaimEvent.kind,
        order: 'asc',
        from,
        payloads: false,
      });
      if (proof.events.length === 0) return;
      for (const { version, header } of proof.events) {
        const writer = decodeHeader(header!)?.writer;
        counts.set(writer, (counts.get(writer) ?? 0) + 1);
        from = version + 1;
      }
    }
  }

  // Serialized, or concurrent claims would all pass the check.
  return (name, pause, claim) =>
    claims.run(async () => {
      await countNewClaims(pause);
      if ((counts.get(name) ?? 0) < CLAIMS_MAX) return claim();
      throw new QedError('forbidden', `this key can claim at most ${CLAIMS_MAX} gateway ranges`, {
        hint: 'Create another key, and store the spool on a persistent disk.',
      });
    });
}
