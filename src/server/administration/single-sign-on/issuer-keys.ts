// Finds the signing keys of an OpenID Connect issuer through discovery, and caches them.
//
// Anyone can present a token with a new key ID, so tokens never set the rate of requests: one
// refresh runs at a time, and a pause follows each. jose's remote key set pauses only after a
// success, which would flood an issuer just when it is failing.
import { createLocalJWKSet } from 'jose/jwks/local';
import { z } from 'zod';
import { isLoopbackUrl } from '../../../core/base/address.ts';
import { QedError, reasonOf } from '../../../core/base/errors.ts';
import { httpRequest } from '../../../core/base/http/http-client.ts';
import { type Transport } from '../../../core/base/http/transport.ts';
import { decodeJson } from '../../../core/crypto/encoding.ts';

export const PAUSE_MS = 10_000;
/** While the issuer is reachable, a key that it withdraws is accepted for at most this long. */
export const FRESH_MS = 5 * 60_000;
/** Bridges an outage for about the lifetime of the tokens that were issued before it. */
export const USABLE_MS = 60 * 60_000;
const TIMEOUT_MS = 5_000;

const discoveryDocument = z.object({ issuer: z.string(), jwks_uri: z.string() });
const keySetDocument = z.object({ keys: z.array(z.looseObject({ kty: z.string() })) });

export interface IssuerOptions {
  /** The `iss` claim, exactly. */
  readonly issuer: string;
  readonly transport: Transport;
  readonly now: () => number;
  readonly logger: Readonly<Record<'info' | 'warn', (message: string) => void>>;
}

type KeySet = ReturnType<typeof createLocalJWKSet>;
type KeyLookup = (...token: Parameters<KeySet>) => ReturnType<KeySet>;

/** Whoever can alter the issuer's responses can sign in. */
export function isSecureUrl(url: string): boolean {
  return (
    URL.canParse(url) && (url.startsWith('https://') || (url.startsWith('http://') && isLoopbackUrl(url)))
  );
}

/**
 * Sends nothing before the first lookup. A lookup rejects with `key-unconfirmed` if the issuer
 * might have the key, and with jose's error if it does not.
 */
export function createIssuerKeys({ issuer, transport, now, logger }: IssuerOptions): KeyLookup {
  let cached: { readonly find: KeySet; readonly at: number } | undefined;
  let last = { at: -Infinity, hasFailed: false };
  let pending: Promise<void> | undefined;
  // A clock that is set back must not prolong a period.
  const ageOf = ({ at }: { readonly at: number }): number => Math.abs(now() - at);

  async function get<Document>(url: string, schema: z.ZodType<Document>): Promise<Document> {
    const { status, bytes } = await httpRequest(url, { transport, timeoutMs: TIMEOUT_MS });
    if (status !== 200) throw new Error(`${url} returned status ${status}`);
    const { data } = schema.safeParse(decodeJson(bytes));
    if (data === undefined) throw new Error(`${url} returned an unexpected document`);
    return data;
  }

  async function load(): Promise<KeySet> {
    const found = await get(
      `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`,
      discoveryDocument,
    );
    if (found.issuer !== issuer)
      throw new Error(
        `its name is ${JSON.stringify(found.issuer.slice(0, 200))}; --oidc-issuer must match exactly`,
      );
    if (!isSecureUrl(found.jwks_uri)) throw new Error('its jwks_uri does not use https');
    return createLocalJWKSet(await get(found.jwks_uri, keySetDocument));
  }

  async function reload(): Promise<void> {
    try {
      cached = { find: await load(), at: now() };
      if (last.hasFailed) logger.info(`loaded the keys of the issuer ${issuer}`);
      last = { at: now(), hasFailed: false };
    } catch (error) {
      last = { at: now(), hasFailed: true };
      logger.warn(`cannot load the keys of the issuer ${issuer}: ${reasonOf(error)}`);
    }
  }

  /** Never rejects. */
  async function refresh(): Promise<void> {
    if (ageOf(last) >= PAUSE_MS) await (pending ??= reload().finally(() => (pending = undefined)));
  }

  const find: KeyLookup = async (...token) => {
    if (!cached || ageOf(cached) >= USABLE_MS) throw unavailable();
    return cached.find(...token);
  };

  return async (...token) => {
    if (!cached || ageOf(cached) >= FRESH_MS) {
      const refreshed = refresh();
      // During an outage, requests with a known key do not wait for each timeout.
      if (!last.hasFailed) await refreshed;
    }
    try {
      return await find(...token);
    } catch {
      // The issuer may have rotated its keys.
      await refresh();
      if (last.hasFailed) throw unavailable();
      return find(...token);
    }
  };
}

function unavailable(): QedError {
  return new QedError('key-unconfirmed', "cannot check the OIDC token: the issuer's keys are unavailable", {
    hint: 'Retry, or use an API key. The log of the node has the cause.',
  });
}
