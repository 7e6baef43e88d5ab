// The flags of qed start for single sign-on.
import type { Logger } from 'pino';
import { type InferredOptionTypes } from 'yargs';
import { hasKeys, type Access } from '../../src/server/http-toolkit/auth.ts';
import { checkProxyFor } from '../../src/server/http-toolkit/proxy-settings.ts';
import { inGroup, listOption, usage } from '../cli/flags.ts';

export const oidcOptions = inGroup('Single sign-on:', {
  'oidc-issuer': {
    type: 'string',
    describe: 'URL of an OpenID Connect issuer whose tokens get the scope read',
  },
  'oidc-audience': { type: 'string', describe: 'Audience that tokens must have, usually the client ID' },
  'oidc-group': { ...listOption, describe: 'Group whose members may read; repeatable' },
  'oidc-groups-claim': {
    type: 'string',
    describe: 'Claim that lists the groups',
    defaultDescription: 'groups',
  },
} as const);

export type OidcFlags = Partial<InferredOptionTypes<typeof oidcOptions>>;

/** Does not contact the issuer, so that its outage cannot prevent a start. */
export async function readOidc(flags: OidcFlags, local: Access, logger: Logger): Promise<Access['oidc']> {
  const { 'oidc-issuer': issuer, 'oidc-audience': audience, 'oidc-groups-claim': claim } = flags;
  // Not split at commas, which the names of LDAP groups contain.
  const groups = flags['oidc-group'] ?? [];
  if ([issuer, audience, claim, groups[0]].every((value) => value === undefined)) return undefined;
  if (!issuer || !audience || groups.length === 0 || groups.includes(''))
    throw usage('single sign-on needs all of --oidc-issuer, --oidc-audience and --oidc-group');
  if (!hasKeys(local))
    throw usage('--oidc-issuer needs an API key too, because its tokens can only read', {
      hint: 'Set QED_API_KEY, or pass --api-keys-file.',
    });
  const { isSecureUrl } = await import('../../src/server/administration/single-sign-on/issuer-keys.ts');
  if (!isSecureUrl(issuer) || /[?#]|\/\/[^/]*@/.test(issuer))
    throw usage('--oidc-issuer: not an https:// URL without credentials, query or fragment', {
      hint: 'Use the "iss" claim of its tokens. Only loopback addresses may use http://.',
    });
  checkProxyFor([issuer]);
  const { createOidcAuthenticator } =
    await import('../../src/server/administration/single-sign-on/authenticate.ts');
  const { createOutbound } = await import('../../src/server/http-toolkit/outbound.ts');
  const { transport } = createOutbound({ connections: 1 });
  const groupsClaim = claim ?? 'groups';
  return createOidcAuthenticator({ issuer, audience, groups, groupsClaim, transport, now: Date.now, logger });
}
