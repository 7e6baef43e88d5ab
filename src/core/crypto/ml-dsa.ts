// Verifies ML-DSA-44 signatures (FIPS 204), with which witnesses may cosign. qed has no such key.
//
// Few policies need the algorithm, so the browser builds keep it in a file of its own, which
// `loadMlDsa` fetches. On Node it is always present: see ed25519-node.ts.
import { QedError } from '../base/errors.ts';
import { rememberValid, type Verify } from './ed25519.ts';

export const ML_DSA_PUBLIC_KEY_BYTES = 1312;
export const ML_DSA_SIGNATURE_BYTES = 2420;

interface MlDsa {
  readonly verify: (signature: Uint8Array, message: Uint8Array, publicKey: Uint8Array) => boolean;
}

let loaded: Verify | undefined;

export function installMlDsa({ verify }: MlDsa): void {
  // The library throws for a signature of another length.
  loaded = rememberValid(
    (publicKey, message, signature) =>
      signature.length === ML_DSA_SIGNATURE_BYTES && verify(signature, message, publicKey),
  );
}

export async function loadMlDsa(): Promise<void> {
  if (loaded) return;
  try {
    installMlDsa((await import('@noble/post-quantum/ml-dsa.js')).ml_dsa44);
  } catch (cause) {
    throw new QedError('unreachable', 'cannot load the code that verifies ML-DSA-44 cosignatures', {
      hint: 'Reload the page. If that fails, check that ml-dsa.js is served next to the script.',
      cause,
    });
  }
}

/** True if the signature is valid with an empty context. Throws if the algorithm is not loaded. */
export const verifyMlDsa: Verify = (publicKey, message, signature) => {
  if (loaded) return loaded(publicKey, message, signature);
  throw new QedError('bad-request', 'cannot verify an ML-DSA-44 cosignature: its code is not loaded', {
    hint: 'Call `await loadAlgorithms(policy)` first.',
  });
};
