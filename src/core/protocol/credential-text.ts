// The text forms in which nodes and clients hand out a credential: with its tenant attached, and as
// a viewer link.
import { trimTrailingSlashes } from '../base/address.ts';
import { encodeBase64, encodeHex, encodeUtf8 } from '../crypto/encoding.ts';
import { type TenantKey } from './tenant.ts';

/**
 * Formats `<key or token>~<base64url tenant name>~<hex tenant key>`, or only the secret if there is
 * no tenant.
 */
export function formatBoundCredential(secret: string, tenant: TenantKey | undefined): string {
  if (!tenant) return secret;
  const name = encodeBase64(encodeUtf8(tenant.name))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '');
  return `${secret}~${name}~${encodeHex(tenant.key)}`;
}

/**
 * Formats a viewer link. All values are in the URL's fragment, which reaches no access log. `token`
 * has its tenant attached.
 */
export function formatViewerLink(consoleUrl: string, token: string, vkey: string, label?: string): string {
  const fields = new URLSearchParams({ vkey });
  if (label !== undefined) fields.set('label', label);
  return `${trimTrailingSlashes(consoleUrl)}/#token=${token}&${fields.toString()}`;
}
