// Reads the key rotations of an archive or log, to get from a trusted vkey to the current key.
//
// Each rotation is signed by both keys. That suffices for reading: data is verified against a
// checkpoint of the current key, and `qed audit` and `qed archive restore` check that each rotation
// is logged.
import { openRotations } from '../protocol/system-events/rotation.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { decodeJson, decodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { keyAfter, type LoggedRotation } from '../crypto/log-key.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { corruptFile, type File, type Files } from '../storage/archive-files.ts';
import { DIGEST_BYTES, type Hash } from '../crypto/hash.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { type Bundle } from '../replay/tile-reader.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { ENTRY_KIND_AT } from '../trees/history/entry.ts';

export const ROTATIONS = 'rotations';

/** Oldest first. Empty if the key was never rotated or the log is not a qed log. */
export async function readRotations(files: Pick<Files, 'get'>): Promise<readonly LoggedRotation[]> {
  return parseRotations(await files.get(ROTATIONS));
}

export function parseRotations(file: File | undefined): readonly LoggedRotation[] {
  const text = file && decodeUtf8(file.bytes);
  // Some web servers return a fallback page for any path.
  return text?.startsWith('{"rotations":') ? openRotations(decodeJson(text), nativeVerify) : [];
}

/** Resolves the current key and its predecessors from any trusted key in the chain. */
export async function resolveCurrentKey(files: Pick<Files, 'get'>, known: Verifier): Promise<Verifier> {
  return keyAfter(known, await readRotations(files));
}

/** Checks that bundles hold exactly the rotations that the files list for them. */
export function createRotationCheck(
  files: Files,
  rotations: readonly LoggedRotation[],
  hash: Hash,
): (bundle: Pick<Bundle, 'name' | 'entries'>) => void {
  return (bundle) => {
    for (const [slot, entry] of bundle.entries.entries()) {
      const version = bundle.name.index * TILE_WIDTH + slot;
      if (entry[ENTRY_KIND_AT] === KIND.rotation && !rotations.some((one) => one.version === version))
        throw corruptFile(files, ROTATIONS, `the key rotation at version ${version} is missing`);
    }
    for (const { version, event } of rotations) {
      const entry = bundle.entries[version - bundle.name.index * TILE_WIDTH];
      if (
        entry &&
        (entry[ENTRY_KIND_AT] !== KIND.rotation ||
          !equalBytes(entry.subarray(0, DIGEST_BYTES), hash.digest(event)))
      )
        throw corruptFile(files, ROTATIONS, `the log has no such key rotation at version ${version}`);
    }
  };
}
