// An OpenID Connect issuer in memory, with a clock that tests advance.
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { SignJWT } from 'jose/jwt/sign';
import {
  createOidcAuthenticator,
  type OidcOptions,
} from '../../src/server/administration/single-sign-on/authenticate.ts';

export const ISSUER = 'https://issuer.test/realm';
export const SUBJECT = '3f2b8c1e-7d45-4a9b-9c06-5e8f1a2b3c4d';

export function newIssuerKey() {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return { privateKey, jwk: { ...publicKey.export({ format: 'jwk' }), kid: randomUUID() } };
}

export function fakeIssuer(options: Partial<OidcOptions> = {}) {
  const state = {
    time: Date.now(),
    keys: [newIssuerKey()],
    discovery: { issuer: ISSUER, jwks_uri: `${ISSUER}/keys` },
    isDown: false,
    status: 200,
    requests: [] as string[],
    logged: [] as string[],
  };
  const log = (message: string): void => void state.logged.push(message);
  const oidc = createOidcAuthenticator({
    issuer: ISSUER,
    audience: 'qed',
    groups: ['auditors', 'cn=security,dc=example'],
    groupsClaim: 'groups',
    now: () => state.time,
    logger: { info: log, warn: log },
    transport(_method, url) {
      state.requests.push(url);
      if (state.isDown) return Promise.reject(new Error('it is down'));
      const document = url.endsWith('/keys') ? { keys: state.keys.map(({ jwk }) => jwk) } : state.discovery;
      return Promise.resolve({
        status: state.status,
        headers: {},
        bytes: Buffer.from(JSON.stringify(document)),
      });
    },
    ...options,
  });
  /** By default a valid token, for five minutes. */
  function sign(claims: object = {}, { privateKey, jwk } = state.keys[0]!): Promise<string> {
    const exp = Math.floor(state.time / 1000) + 300;
    return new SignJWT({ iss: ISSUER, aud: 'qed', sub: SUBJECT, groups: ['auditors'], exp, ...claims })
      .setProtectedHeader({ alg: 'ES256', kid: jwk.kid })
      .sign(privateKey);
  }
  return { state, oidc, sign };
}
