// Proves that what the witness has cosigned is a prefix of the agent's verified head. Otherwise a
// log could show one history to the witness and another to the agent, each consistent by itself.
import { parseIncremental } from '../../src/protocol/proofs/proof.ts';
import { QedError } from '../../src/base/errors.ts';
import { checkConsistency } from '../../src/trees/history/verify.ts';
import { type Conditions } from '../runtime/alerts/conditions.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { checkpointOf, forkOf, type SignedCheckpoint, type Witness, type WitnessOptions } from './witness.ts';

export interface CosignedCheckOptions extends Pick<
  WitnessOptions,
  'log' | 'head' | 'primitives' | 'onConflict'
> {
  readonly latest: Witness['latest'];
  readonly client: Pick<LogClient, 'incremental' | 'failover'>;
  readonly conditions: Pick<Conditions, 'set'>;
}

/** A witness usually sees a checkpoint before the agent has verified it. */
const GRACE_MS = 30_000;

/** The returned function must be called regularly. */
export function createCosignedCheck(options: CosignedCheckOptions): () => Promise<void> {
  const { latest, client, conditions, primitives, onConflict } = options;
  /** Kept until it is settled, because the head of a busy log never reaches the last one. */
  let target: SignedCheckpoint | undefined;
  let settledSize = 0;

  async function settle(cosigned: SignedCheckpoint): Promise<void> {
    const [log, head] = [options.log(), options.head()];
    const { size, root } = cosigned;
    const headSize = (head?.snapshot.version ?? -1) + 1;
    if (!log || !head || size > headSize)
      throw new QedError('version-unknown', `only ${headSize} events are verified`);
    const verified = checkpointOf(log, head);
    const hashes =
      size === headSize ? [] : parseIncremental(await client.incremental(size - 1, headSize - 1)).hashes;
    const fork = forkOf(log, cosigned, verified, hashes, primitives);
    if (fork) onConflict(fork, size - 1);
    else if (
      size < headSize &&
      !checkConsistency(primitives.hash, size, root, headSize, verified.root, hashes)
    ) {
      client.failover();
      throw new QedError('consistency-mismatch', 'the consistency proof is invalid');
    }
  }

  return async () => {
    try {
      const last = latest();
      target ??= last && last.size > settledSize ? last : undefined;
      if (target) await settle(target);
      settledSize = target?.size ?? settledSize;
      target = undefined;
      conditions.set('outage', 'witness');
    } catch (error) {
      if (!(error instanceof QedError)) throw error;
      const message = `cannot link the last cosigned checkpoint to the verified history: ${error.message}`;
      conditions.set('outage', 'witness', { code: error.code, message }, GRACE_MS);
    }
  };
}
