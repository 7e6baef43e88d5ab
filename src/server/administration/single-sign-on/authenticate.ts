// Accepts the tokens of one OpenID Connect issuer as read-only credentials. Login and sessions
// belong to a reverse proxy. It turns a cookie into a token, so any web page can cause requests
// with one: such a credential must never be able to change anything.
import { createHmac, type KeyObject } from 'node:crypto';
import { JOSEAlgNotAllowed, JOSEError, JWTClaimValidationFailed, JWTExpired } from 'jose/errors';
import { decodeJwt } from 'jose/jwt/decode';
import { jwtVerify } from 'jose/jwt/verify';
import { QedError, reasonOf } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { rejected, type Credential, type OidcAuthenticator } from '../../http-toolkit/auth.ts';
import { OIDC_PREFIX } from '../../../core/protocol/writer-identity.ts';
import { createIssuerKeys, type IssuerOptions } from './issuer-keys.ts';

export interface OidcOptions extends IssuerOptions {
  readonly audience: string;
  /** Membership of one suffices. */
  readonly groups: readonly string[];
  readonly groupsClaim: string;
}

/** Only asymmetric ones: with HMAC, the issuer's public key would be the secret. */
const ALGORITHMS = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');
const SKEW_SECONDS = 60;
/** The limit of OpenID Connect Core, section 2. */
const SUBJECT_CHARS_MAX = 255;
/** A random UUID (version 4) has no room for a name, and outlasts the signing key. */
const RANDOM_UUID = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i;
const PSEUDONYMS_MAX = 10_000;

const CLAIM_PROBLEMS: Readonly<Record<string, string>> = {
  aud: 'has an audience other than --oidc-audience',
  nbf: 'is not valid yet',
  exp: 'has no valid expiry time',
};

export function createOidcAuthenticator(options: OidcOptions): OidcAuthenticator {
  const { issuer, audience, groups, groupsClaim, now, logger } = options;
  const findKey = createIssuerKeys(options);
  const pseudonyms = new Lru<string, { readonly name: string }>(PSEUDONYMS_MAX);

  /**
   * The access log cannot be erased, so it gets a pseudonym. That is keyed, because a plain hash
   * would confirm a guessed address. The tenant secret would not do: every reader has it.
   */
  function nameOf(subject: string, logKey: KeyObject): string {
    if (RANDOM_UUID.test(subject)) return OIDC_PREFIX + subject;
    return pseudonyms.get(subject, () => {
      const mac = createHmac('sha256', logKey.export({ format: 'der', type: 'pkcs8' }))
        .update(`qed subject pseudonym v1\n${JSON.stringify([issuer, subject])}`)
        .digest('hex');
      const name = `${OIDC_PREFIX}hmac.${mac.slice(0, 32)}`;
      logger.info(`the subject ${JSON.stringify(subject)} has the pseudonym ${name}`);
      return { name };
    }).name;
  }

  async function authenticate(
    ...[token, logKey, isDenied]: Parameters<OidcAuthenticator>
  ): Promise<Credential> {
    // Checked first, so that foreign tokens cause no request. The signature covers the same bytes.
    if (decodeJwt(token).iss !== issuer) throw refusal('has an issuer other than --oidc-issuer');
    const { payload } = await jwtVerify(token, findKey, {
      algorithms: ALGORITHMS,
      audience,
      requiredClaims: ['exp'],
      clockTolerance: SKEW_SECONDS,
      currentDate: new Date(now()),
    });
    const { sub, aud, azp } = payload;
    // Otherwise, any client that the issuer lets name this audience could read as its users.
    if (Array.isArray(aud) && aud.length > 1 && azp !== audience)
      throw refusal(
        'has several audiences, and its authorized party (azp) is not --oidc-audience',
        'Sign in through the client that --oidc-audience names, or request a token with only that audience.',
      );
    if (typeof sub !== 'string' || sub === '' || sub.length > SUBJECT_CHARS_MAX)
      throw refusal(`has no subject of 1 to ${SUBJECT_CHARS_MAX} characters`);
    const name = nameOf(sub, logKey);
    const forbidden = (message: string, hint?: string): Credential => ({
      ...rejected(() => new QedError('forbidden', message, { hint })),
      rejectedName: name,
    });
    if (isDenied?.(name) || isDenied?.(OIDC_PREFIX + sub))
      return forbidden('your account is denied on this node');
    const memberships = [payload[groupsClaim]].flat();
    if (groups.some((group) => memberships.includes(group))) return { name, scopes: ['read'] };
    return forbidden(
      'your account is not in a group that may read this log',
      payload[groupsClaim] === undefined
        ? `The token has no claim "${groupsClaim}". Check the scopes of the login, and --oidc-groups-claim.`
        : 'Ask the operator of the log for access (--oidc-group).',
    );
  }

  return (...request) => authenticate(...request).catch((error: unknown) => rejected(() => explain(error)));
}

function explain(error: unknown): QedError {
  if (error instanceof QedError) return error;
  if (error instanceof JWTExpired) return refusal('has expired');
  if (error instanceof JOSEAlgNotAllowed)
    return refusal('is not signed with an accepted asymmetric algorithm');
  if (error instanceof JWTClaimValidationFailed)
    return refusal(CLAIM_PROBLEMS[error.claim] ?? `has an invalid claim "${error.claim}"`);
  if (error instanceof JOSEError && /^ERR_JW(?:KS_NO_MATCHING_KEY|S_SIGNATURE)/.test(error.code))
    return refusal('is not signed by a key of the issuer');
  // A malformed token, or an unusable key such as a short one.
  return refusal(`is invalid: ${reasonOf(error).slice(0, 200)}`);
}

function refusal(problem: string, hint = 'Sign in again.'): QedError {
  return new QedError('unauthorized', `the OIDC token ${problem}`, { hint });
}
