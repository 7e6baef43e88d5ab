// The part of the log that the auditor has verified. full-coverage.ts replays every entry;
// sampled-coverage.ts verifies only tree heads.
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { type SignedCheckpoint } from '../witness/witness.ts';

export interface Coverage {
  /** The log size verified at this coverage level. */
  readonly size: number;
  /**
   * The newest snapshot that is known to belong to the log's history. It may be before or after
   * `size`.
   */
  readonly head: SignedSnapshot | undefined;
  /** True if earlier snapshots can be compared without querying the log. */
  readonly isFull: boolean;
  /** The root at a size that was replayed, or undefined for others. */
  readonly rootAt: (size: number) => Uint8Array | undefined;
  /** How long to wait after a step. */
  readonly restMs: number;
  /**
   * Raises an alert unless a snapshot that ends before `size` matches what is verified. False if
   * the result is inconclusive. Sampling may skip a snapshot, except on a retry.
   */
  readonly compare: (signed: SignedSnapshot, isRetry: boolean) => Promise<boolean>;
  /** Raises an alert if a checkpoint differs from what is verified. Sends no request. */
  readonly observe: (checkpoint: Pick<SignedCheckpoint, 'size' | 'root' | 'note'>) => void;
  /** Advances one step towards a snapshot beyond `size`. Rejects if the log does not respond. */
  readonly advance: (target: SignedSnapshot) => Promise<Step>;
  /** Picks a logged event for a membership probe. Undefined if there is none. */
  readonly pick: () => Promise<Picked | undefined>;
  readonly stats: () => Readonly<Record<string, unknown>>;
  readonly close: () => Promise<void>;
}

/**
 * `refused`: the entries do not match the target. `stopped`: nothing after `size` can be verified.
 */
export type Step = 'grown' | 'refused' | 'stopped';

export interface Picked {
  readonly eventDigest: Uint8Array;
  /** The event was logged at or before this version. */
  readonly version: number;
  /** A proof must be for this version or a later one. */
  readonly asOf: number;
  /** True if this is the first version of the event. */
  readonly isFirst: boolean;
}
