// How the log's key was rotated, as an archive or a log shows it. Whoever reads files of a log
// begins here, with the vkey that he trusts, and goes on with the key that the log has now.
//
// Both keys have signed each rotation. That is enough to read: what is read is held to a checkpoint
// of the present key, and `qed audit` and `qed restore` find each rotation among the entries.
import { openRotations } from '../balloon/rotations.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { decodeJson, decodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { keyAfter, type LoggedRotation } from '../crypto/log-key.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { damagedFile, type Files } from './files.ts';
import { KEY_LABEL } from '../balloon/labels.ts';
import { type Hash } from '../crypto/hash.ts';
import { createLabelScanner } from './label-scanner.ts';
import { type Bundle } from './tree.ts';

export const ROTATIONS = 'rotations';

/**
 * The oldest first. None for a log that has never rotated its key, and for logs that are not ours.
 */
export async function readRotations(files: Pick<Files, 'get'>): Promise<readonly LoggedRotation[]> {
  const file = await files.get(ROTATIONS);
  const text = file && decodeUtf8(file.bytes);
  // Some web servers answer with a page for everything.
  return text?.startsWith('{"rotations":') ? openRotations(decodeJson(text), nativeVerify) : [];
}

/** The key that the log has now, with the earlier ones, for whoever trusts one of them. */
export async function presentKey(files: Pick<Files, 'get'>, known: Verifier): Promise<Verifier> {
  return keyAfter(known, await readRotations(files));
}

/** Checks consecutive bundles for key rotations that the files lack: a restore needs them all. */
export async function createRotationCheck(files: Files, hash: Hash): Promise<(bundle: Bundle) => void> {
  const rotations = await readRotations(files);
  const scan = createLabelScanner(hash, KEY_LABEL);
  return (bundle) => {
    for (const { version, digest } of scan(bundle))
      if (!rotations.some((one) => one.version === version && equalBytes(hash.digest(one.event), digest)))
        throw damagedFile(files, ROTATIONS, `the key rotation at version ${version} is missing`);
  };
}
