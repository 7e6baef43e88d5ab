// An agent that switches to the successor stops serving its witness. If that happened before it has
// cosigned the closing, clients with a policy could never follow the series.
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { isClosed } from '../../src/protocol/system-events/closing.ts';

/** Twice a node's longest retry delay. A node that has its quorum may never send a request. */
export const CLOSING_WAIT_MS = 120_000;

/** The returned function is true while the closing may still need this witness's cosignature. */
export function createClosingWait(now: () => number) {
  let since: number | undefined;
  return (head: SignedSnapshot | undefined, cosignedSize: number): boolean => {
    if (!head || !isClosed(head.snapshot) || cosignedSize > head.snapshot.version) return false;
    since ??= now();
    return now() - since < CLOSING_WAIT_MS;
  };
}
