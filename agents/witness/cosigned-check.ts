// Proves that what the witness has cosigned is a prefix of the agent's verified head. Otherwise a
// log could show one history to the witness and another to the agent, each consistent by itself.
import { QedError } from '../../src/core/base/errors.ts';
import { pairOf } from '../../src/core/verify/tracker.ts';
import { type Conditions } from '../runtime/alerts/conditions.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type Approve, type SignedCheckpoint, type Witness, type WitnessOptions } from './witness.ts';
import { proofSource } from '../runtime/snapshots/proof-source.ts';
import { ONE_KEY, relateByProof } from '../../src/core/verify/relate.ts';
import { headOf } from '../../src/core/verify/snapshot-head.ts';

interface ComparisonOptions extends Pick<WitnessOptions, 'log' | 'head' | 'primitives' | 'onConflict'> {
  readonly client: Pick<LogClient, 'incremental' | 'tile' | 'failover'>;
}

export interface CosignedCheckOptions extends ComparisonOptions {
  readonly latest: Witness['latest'];
  readonly conditions: Pick<Conditions, 'set'>;
}

/** A witness usually sees a checkpoint before the agent has verified it. */
const GRACE_MS = 30_000;

/** The returned function must be called regularly. */
export function createCosignedCheck(options: CosignedCheckOptions): () => Promise<void> {
  const { latest, conditions } = options;
  /** Kept until it is settled, because the head of a busy log never reaches the last one. */
  let target: SignedCheckpoint | undefined;
  let settledSize = 0;

  async function settle(cosigned: SignedCheckpoint): Promise<void> {
    const headSize = (options.head()?.snapshot.version ?? -1) + 1;
    if (cosigned.size > headSize)
      throw new QedError('version-unknown', `only ${headSize} events are verified`);
    await agreesWithHead(options, cosigned);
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

/**
 * A monitor's approval. It normally cosigns at once, and compares afterwards. While it knows of a
 * fork, it needs the proof first. Refusing both branches would let a key thief stop the honest log.
 */
export function approveOwnBranch(options: ComparisonOptions, knowsFork: () => boolean): Approve {
  return async (checkpoint) => {
    try {
      return !knowsFork() || (await agreesWithHead(options, checkpoint)) ? 'yes' : 'never';
    } catch (error) {
      if (error instanceof QedError) return 'later';
      throw error;
    }
  };
}

/** True if one of the two extends the other. Reports a fork, and throws if neither is proven. */
async function agreesWithHead(options: ComparisonOptions, checkpoint: SignedCheckpoint): Promise<boolean> {
  const { client, primitives } = options;
  const log = options.log();
  const head = options.head();
  if (!log || !head) throw new QedError('version-unknown', 'no events are verified');
  const { older, newer } = pairOf(checkpoint, headOf(log, head));
  const { hash } = primitives;
  const relation = await relateByProof(
    ONE_KEY,
    older,
    { ...newer, key: log },
    proofSource(client, hash),
    hash,
  );
  if (relation.kind === 'extends') return true;
  if (relation.kind !== 'forked') {
    client.failover();
    throw new QedError('consistency-mismatch', 'the consistency proof is invalid');
  }
  options.onConflict(relation.evidence!, checkpoint.size - 1);
  return false;
}
