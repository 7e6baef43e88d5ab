// Fetches the snapshots that a store rejected as conflicting. A pair signed by the log proves a
// fork.
import { fieldOf, fieldsOf } from '../../src/core/base/json.ts';
import { contradict } from '../../src/core/protocol/snapshot-conflicts.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Primitives } from '../../src/core/protocol/proofs/verify.ts';
import { type Verifier } from '../../src/core/crypto/vkey.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { type Contradiction } from '../runtime/snapshots/snapshot-index.ts';
import { type SnapshotSource } from '../runtime/log/snapshot-source.ts';

const REQUEST_TIMEOUT_MS = 3_000;

/** Rejects if the store does not return the list. */
export async function conflictsOf(
  store: Pick<SnapshotSource, 'caller'>,
  log: Verifier,
  primitives: Primitives,
  now: () => number,
): Promise<readonly Contradiction[]> {
  const json = await store
    .caller()
    ?.callJson({ method: 'GET', path: '/conflicts' }, now() + REQUEST_TIMEOUT_MS);
  const list = fieldOf(json, 'conflicts');
  if (!Array.isArray(list)) throw new QedError('server-failed', 'GET /conflicts did not return a list');
  return list.flatMap((one) => readConflict(one, log, primitives));
}

function readConflict(json: unknown, log: Verifier, primitives: Primitives): readonly Contradiction[] {
  const { stored, refused } = fieldsOf(json);
  try {
    const known = parseSignedSnapshot(stored);
    const other = parseSignedSnapshot(refused);
    for (const one of [known, other]) checkSignedSnapshot(one, { log }, primitives);
    return contradict(known, other) ? [{ known, other }] : [];
  } catch (error) {
    // A store that does not verify snapshots may contain anything.
    if (error instanceof QedError && error.kind === 'verification') return [];
    throw error;
  }
}
