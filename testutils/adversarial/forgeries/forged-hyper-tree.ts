// A hyper tree that tampers with each batch before storing it. A log that uses it produces valid
// signatures and proofs for an incorrect tree.
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { concat } from '../../../src/core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../src/core/crypto/hash.ts';
import { HyperTree } from '../../../src/core/trees/hyper/tree.ts';

export interface Staged {
  readonly keys: readonly Uint8Array[];
  readonly versionFirst: number;
}

/** Maps the correct batch to the one that is stored. */
export type Forgery = (batch: Staged) => Staged;

export class ForgedHyperTree extends HyperTree {
  readonly #forgery: Forgery;

  constructor(forgery: Forgery) {
    super(nativeHash);
    this.#forgery = forgery;
  }

  override stage(bytes: Uint8Array, versionFirst: number): Uint8Array {
    const keys = Array.from({ length: bytes.length / DIGEST_BYTES }, (_, at) =>
      bytes.slice(at * DIGEST_BYTES, (at + 1) * DIGEST_BYTES),
    );
    const forgery = this.#forgery({ keys, versionFirst });
    return super.stage(concat(...forgery.keys), forgery.versionFirst);
  }
}

/** Hyper tree forgeries. Each applies from version `from`. */
export const forgeries = {
  /** The last event of each batch is left out. */
  omission: (from) => (batch) => whenFrom(from, batch, { keys: batch.keys.slice(0, -1) }),
  /** Every version is incremented. */
  version: (from) => (batch) => whenFrom(from, batch, { versionFirst: batch.versionFirst + 1 }),
  /** The last event is replaced with one that was never logged. */
  ghost: (from) => (batch) => whenFrom(from, batch, { keys: [...batch.keys.slice(0, -1), GHOST] }),
  /** An event that was never logged is added. */
  extra: (from) => (batch) => whenFrom(from, batch, { keys: [...batch.keys, GHOST] }),
} as const satisfies Record<string, (from: number) => Forgery>;

const GHOST = new Uint8Array(DIGEST_BYTES).fill(0x67);

function whenFrom(from: number, batch: Staged, forgery: Partial<Staged>): Staged {
  return batch.versionFirst < from ? batch : { ...batch, ...forgery };
}
