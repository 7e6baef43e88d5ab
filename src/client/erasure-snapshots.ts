// A page may prove its erasures in a later snapshot. That snapshot must satisfy the policy and be
// consistent with all others of the result, or the operator could show an erasure on a fork.
// Online, the verified head ensures this. A file carries an `extension` for each such page.
import { type ErasuresProof } from '../protocol/proofs/payloads.ts';
import {
  formatIncremental,
  guarded,
  malformed,
  readFields,
  type Snapshot,
} from '../protocol/proofs/proof.ts';
import {
  checkSignedSnapshot,
  verifyIncremental,
  type Primitives,
  type Trust,
} from '../protocol/proofs/verify.ts';
import { fetchQuorumProof, formatQuorum, proveConsistent, verifyQuorumProof } from './quorum-proof.ts';
import { acceptSnapshot, deadline, type Session } from './session.ts';

interface Page {
  readonly erasures: ErasuresProof | null;
}

export async function acceptErasures(session: Session, { erasures }: Page): Promise<void> {
  if (erasures) await acceptSnapshot(session, erasures.signedSnapshot, -1, deadline(session));
}

/** Proves or verifies the extensions of the pages of one file, in order. */
export class ErasureSnapshots {
  readonly #pinned: number;
  #largest: Snapshot;

  constructor(pinned: Snapshot) {
    this.#pinned = pinned.version;
    this.#largest = pinned;
  }

  async prove(session: Session, { erasures }: Page): Promise<unknown> {
    if (!erasures || erasures.signedSnapshot.snapshot.version === this.#pinned) return null;
    const until = deadline(session);
    const { start, end } = this.#advance(erasures.signedSnapshot.snapshot);
    const accepted = await acceptSnapshot(session, erasures.signedSnapshot, -1, until);
    return {
      incremental: formatIncremental(await proveConsistent(session, start, end, until)),
      ...formatQuorum({ quorum: await fetchQuorumProof(session, accepted, until) }),
    };
  }

  /** The page itself proves that its erasure snapshot equals or extends the pinned one. */
  verify({ erasures }: Page, extension: unknown, trust: Trust, primitives: Primitives): void {
    const signed = erasures?.signedSnapshot;
    if (signed) checkSignedSnapshot(signed, { log: trust.log }, primitives);
    if (!signed || signed.snapshot.version === this.#pinned) {
      if (extension !== null) throw malformed('extension', 'is not null');
      return;
    }
    const { incremental, quorum } = guarded(() => readFields(extension, 'extension'));
    verifyIncremental(incremental, this.#advance(signed.snapshot), primitives);
    if (quorum === undefined) checkSignedSnapshot(signed, trust, primitives);
    else verifyQuorumProof(quorum, signed.snapshot, trust, primitives);
  }

  #advance(next: Snapshot): { readonly start: Snapshot; readonly end: Snapshot } {
    const [start, end] = next.version < this.#largest.version ? [next, this.#largest] : [this.#largest, next];
    this.#largest = end;
    return { start, end };
  }
}
