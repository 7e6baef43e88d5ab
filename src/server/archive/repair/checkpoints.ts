// Repairs `checkpoints/`. No manifest lists these objects, so each is checked by its signature.
//
// They are evidence: one with a valid signature may prove a fork, and stays whatever it says. A
// corrupt one is overwritten instead of deleted, so that a versioned bucket keeps its old versions.
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { CHECKPOINTS, parseCheckpointName } from '../object-names.ts';
import { isSignedCheckpoint } from '../signed-notes.ts';
import { type ObjectStore } from '../store/object-store.ts';

export interface CheckpointRepair {
  readonly repaired: number;
  /** The names of the corrupt ones that the log cannot sign again. */
  readonly corrupt: readonly string[];
}

/** Skips those of other keys. `sign` returns undefined unless a batch ends at that size. */
export async function repairCheckpoints(
  store: ObjectStore,
  key: Verifier,
  sign: (size: number) => Promise<string | undefined>,
  signal: AbortSignal,
): Promise<CheckpointRepair> {
  let repaired = 0;
  const corrupt: string[] = [];
  for await (const name of store.list(CHECKPOINTS)) {
    signal.throwIfAborted();
    const parsed = parseCheckpointName(name);
    const stored = parsed?.keyId === key.id && (await store.get(name));
    if (!stored || isSignedCheckpoint(stored.bytes, key)) continue;
    const note = await sign(parsed.size);
    if (note !== undefined && (await store.swap(name, encodeUtf8(note), stored.tag)) !== undefined)
      repaired++;
    else corrupt.push(name);
  }
  return { repaired, corrupt };
}
