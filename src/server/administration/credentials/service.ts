// Creates, rotates, revokes and confirms logged keys. Only the hash of a key is logged.
import { randomBytes } from 'node:crypto';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { type Node } from '../../runtime/node.ts';
import { type Salted } from '../../../core/protocol/system-events/codec.ts';
import { credentialEvent, type CredentialChange } from '../../../core/protocol/system-events/credential.ts';
import { formatApiKey, KEY_RANDOM_BYTES } from '../../../core/protocol/api-key.ts';
import { randomSeed } from '../../state/request.ts';
import { checkExpiry } from './expiry.ts';

export const KEY_PATTERN = /^qed_[\w-]{43}$/;

type Change = Pick<CredentialChange, 'action' | 'name'> & Partial<Salted<CredentialChange>>;

/** With `readAtSize`, the change is rejected if an admin key was revoked since that log size. */
export async function logChange(node: Node, change: Change, writer: string, readAtSize?: number) {
  const value = { keyHash: null, scopes: [], tenant: null, salt: randomSeed(), ...change };
  // Validates first, because the tenant secret permanently makes events private.
  credentialEvent.encode(value);
  if (value.expiresAt !== undefined) checkExpiry(value.expiresAt, node.clock);
  if (value.tenant !== null) await node.writer.ensureTenantSecret(writer);
  const { versionFirst } = await node.writer.addSystemEvent(
    credentialEvent,
    value,
    writer,
    undefined,
    readAtSize,
  );
  return { name: change.name, version: versionFirst };
}

/** Logs a `create` or `rotate` with a new key. */
export async function issueKey(node: Node, change: Change, writer: string) {
  const grant = change.action === 'rotate' ? node.reader.view.credentials.get(change.name!) : change;
  const key = formatApiKey({ scopes: [], ...grant }, randomBytes(KEY_RANDOM_BYTES));
  return { ...(await logChange(node, { ...change, keyHash: nativeDigest(key) }, writer)), key };
}
