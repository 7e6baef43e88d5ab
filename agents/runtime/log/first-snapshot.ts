// A log does not sign that it is empty, so a proxy could forge that claim. An agent that has
// verified nothing must therefore not stay healthy.
import { repeat } from '../../../src/base/sleep.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { BACKLOG_MS, type Conditions } from '../alerts/conditions.ts';

const EVERY_MS = 2_000;

/** Returns a function that stops the watch. */
export function watchFirstSnapshot(
  conditions: Pick<Conditions, 'set'>,
  head: () => SignedSnapshot | undefined,
  everyMs = EVERY_MS,
): () => Promise<void> {
  const message = 'no snapshot is verified: the log is empty, or its snapshots do not reach the agent';
  return repeat(everyMs, () => {
    conditions.set('stale', 'first snapshot', head() ? undefined : { message }, BACKLOG_MS);
    return Promise.resolve();
  });
}
