// Changes to logged API keys. Names and key hashes are never reused.
import { type Fields } from '../../base/json.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { mixesApplicationScope } from '../api-key.ts';
import { KIND } from '../entry-kinds.ts';
import { isName } from '../writer-identity.ts';
import {
  invalid,
  readBytes,
  readList,
  readNumber,
  readOneOf,
  readTenant,
  saltedCodec,
  type Salted,
} from './codec.ts';
import { type SystemEvent } from './system-event.ts';
import { SECRET_MISSING } from './tenant-secret.ts';
import { SCOPES, type LoggedCredential, type LogView, type Scope } from './log-view.ts';

const ACTIONS = ['create', 'rotate', 'revoke', 'suspend-all', 'confirm'] as const;
/** The latest expiry: the end of the year 9999, so that every expiry has an RFC 3339 form. */
export const EXPIRES_AT_MAX = 253_402_300_799_999;

export interface CredentialChange {
  readonly action: (typeof ACTIONS)[number];
  /** The name of the API key. Null for `suspend-all`, and for a `confirm` of all keys. */
  readonly name: string | null;
  /** The hash of the new API key. Null except for `create` and `rotate`. */
  readonly keyHash: Uint8Array | null;
  /** What the API key may do. Empty except for `create`. */
  readonly scopes: readonly Scope[];
  /** The tenant to which the API key is bound. Null except for the `create` of a bound key. */
  readonly tenant: string | null;
  /**
   * When nodes stop accepting the key, in Unix milliseconds. Set only for `create`, and for a
   * `rotate` that replaces the expiry. No rule of the log depends on it.
   */
  readonly expiresAt?: number | undefined;
}

export const credentialEvent: SystemEvent<Salted<CredentialChange>> = {
  name: 'credential',
  kind: KIND.credential,
  ...saltedCodec(readChange),
  validate({ action, name, keyHash, tenant }, _context, before) {
    if (name === null) return undefined;
    if (tenant !== null && !before.tenantSecret) return SECRET_MISSING;
    if (keyHash && before.credentialNames.get(encodeHex(keyHash)) !== undefined) return 'reuses a key';
    const known = before.credentials.get(name);
    if (action === 'create') return known && `reuses the name ${name}`;
    if (known?.keyHash === null) return `names the revoked key ${name}`;
    // Revoking an unknown key is valid: a restored log may have lost the creation of a key that
    // must stay revoked.
    return known || action === 'revoke' ? undefined : `names the unknown key ${name}`;
  },
  apply({ action, name, keyHash, scopes, tenant, expiresAt }, { version }, before) {
    if (name === null) return { ...before, suspendedAt: action === 'confirm' ? 0 : version };
    const known = before.credentials.get(name) ?? { name, keyHash, scopes, tenant, confirmedAt: version };
    const changed = action === 'confirm' ? { ...known, confirmedAt: version } : { ...known, keyHash };
    return {
      ...before,
      credentials: before.credentials.with(
        name,
        expiresAt === undefined ? changed : { ...changed, expiresAt },
      ),
      adminRevokedAt: action === 'revoke' && known.scopes.includes('admin') ? version : before.adminRevokedAt,
      credentialNames: keyHash
        ? before.credentialNames.with(encodeHex(keyHash), name)
        : before.credentialNames,
    };
  },
};

export function credentialStatus(
  view: LogView,
  { keyHash, confirmedAt }: LoggedCredential,
): 'active' | 'suspended' | 'revoked' {
  if (keyHash === null) return 'revoked';
  return confirmedAt < view.suspendedAt ? 'suspended' : 'active';
}

/**
 * The change that suspends all keys, to log when revocations may have been lost. Undefined if no
 * key is active.
 */
export function suspensionOf(view: LogView): CredentialChange | undefined {
  return view.credentials.values().some((key) => credentialStatus(view, key) === 'active')
    ? { action: 'suspend-all', name: null, keyHash: null, scopes: [], tenant: null }
    : undefined;
}

/** The credential whose current key has this hash. It may be suspended: see `credentialStatus`. */
export function credentialOfKey(view: LogView, keyHash: Uint8Array): LoggedCredential | undefined {
  const credential = view.credentials.get(view.credentialNames.get(encodeHex(keyHash)) ?? '');
  return credential?.keyHash && equalBytes(credential.keyHash, keyHash) ? credential : undefined;
}

function readChange({ action, name, keyHash, scopes, tenant, expiresAt }: Fields): CredentialChange {
  if (name !== null && !isName(name)) throw invalid('a key name', 'must match [A-Za-z0-9._-]{1,64}');
  const listed = readList(scopes, 'scopes', SCOPES.length).map((scope) =>
    readOneOf(scope, 'a scope', SCOPES),
  );
  const change = {
    action: readOneOf(action, 'action', ACTIONS),
    name,
    keyHash: keyHash === null ? null : readBytes(keyHash, 'keyHash', DIGEST_BYTES),
    scopes: SCOPES.filter((scope) => listed.includes(scope)),
    tenant: readTenant(tenant),
    ...(expiresAt !== undefined && { expiresAt: readExpiry(expiresAt) }),
  };
  if (tenant !== null && listed.includes('admin'))
    throw invalid('a key bound to a tenant', 'cannot have the admin scope');
  if (mixesApplicationScope(change))
    throw invalid('a key with the scope application', 'cannot have another scope or a tenant');
  if (!fitsAction(change)) throw invalid(`the action ${change.action}`, 'has missing or unexpected fields');
  return change;
}

function readExpiry(json: unknown): number {
  const time = readNumber(json, 'expiresAt');
  if (time < 1 || time > EXPIRES_AT_MAX) throw invalid('expiresAt', `must be 1 to ${EXPIRES_AT_MAX}`);
  return time;
}

function fitsAction({ action, name, keyHash, scopes, tenant, expiresAt }: CredentialChange): boolean {
  if (expiresAt !== undefined && keyHash === null) return false;
  if (action === 'create') return name !== null && keyHash !== null && scopes.length > 0;
  if (scopes.length > 0 || tenant !== null || (keyHash !== null) !== (action === 'rotate')) return false;
  return action === 'confirm' || (name === null) === (action === 'suspend-all');
}
