// A gateway range belongs to the holder of a secret. The log stores only the secret's hash, called
// the owner.
import { concat, encodeUtf8 } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { OWNER_BYTES } from './system-events/gateway-claim.ts';

export const SECRET_BYTES = 16;

const OWNER_TAG = encodeUtf8('qed gateway v1\0');

export function ownerOf(hash: Hash, secret: Uint8Array): Uint8Array {
  return hash.digest(concat(OWNER_TAG, secret)).slice(0, OWNER_BYTES);
}
