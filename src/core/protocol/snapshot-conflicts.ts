// Detects conflicting snapshots. An honest log signs only one root per version.
import { equalBytes } from '../crypto/encoding.ts';
import { type SignedSnapshot } from './proofs/proof.ts';

/** True if no honest log signs both snapshots: they have the same version but different roots. */
export function contradict(
  { snapshot: one }: Pick<SignedSnapshot, 'snapshot'>,
  { snapshot: other }: Pick<SignedSnapshot, 'snapshot'>,
): boolean {
  return one.version === other.version && !equalBytes(one.historyDigest, other.historyDigest);
}

/** A map keyed by version, with FIFO eviction beyond `max` entries. */
export class Recent<Value> extends Map<number, Value> {
  private readonly max: number;

  constructor(max: number) {
    super();
    this.max = max;
  }

  override set(version: number, value: Value): this {
    super.set(version, value);
    const [oldest] = this.size > this.max ? this.keys() : [];
    if (oldest !== undefined) this.delete(oldest);
    return this;
  }
}
