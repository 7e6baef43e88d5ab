// Decides whose share of a listener's resources a request uses.
import { hasValidKey, isApplication, type Credential } from './auth.ts';

/**
 * An owner is the bound keys of one tenant, the viewer tokens of one tenant, or one unbound key.
 * Tokens go to a tenant's users, who must not be able to stop its applications. Returns undefined
 * for clients without a credential, which cannot be told apart.
 */
export function ownerOf(credential: Credential): string | undefined {
  const { name, tenant, isToken } = credential;
  if (isToken) return `viewers ${tenant ?? ''}`;
  if (tenant !== undefined) return `tenant ${tenant}`;
  return hasValidKey(credential) ? `key ${name}` : undefined;
}

/**
 * The owner of a read of one tenant. An application reads as that tenant's bound keys do, so that
 * the searches of one customer do not delay those of the others.
 */
export function readOwnerOf(credential: Credential, tenant: string | undefined): string | undefined {
  return ownerOf(tenant && isApplication(credential) ? { ...credential, tenant } : credential);
}

/** The owner of a valid credential, as the subject of an error message. */
export function describeOwner({ tenant, isToken }: Credential): string {
  if (isToken) return "the tenant's viewer";
  return tenant === undefined ? 'the key' : 'the tenant';
}
