// Viewer tokens are stateless JWTs. Their MAC key depends on the log key, the origin and the hash
// of the parent key, so every node accepts them, and rotating that key invalidates them. For a
// named tenant it also depends on the tenant secret, which a restore can lose.
import { createHmac, type KeyObject } from 'node:crypto';
import { JOSEError } from 'jose/errors';
import { decodeJwt } from 'jose/jwt/decode';
import { SignJWT } from 'jose/jwt/sign';
import { jwtVerify } from 'jose/jwt/verify';
import { z } from 'zod';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { type Node } from '../../node/node.ts';
import { TOKEN_SECONDS_MAX } from '../../protocol/limits.ts';
import { type ApiKey } from '../../http/auth.ts';

const ALGORITHM = 'HS256';
const TYPE = 'qed-viewer+jwt';
const HEADER = { alg: ALGORITHM, typ: TYPE };
const ENCODED_HEADER = Buffer.from(JSON.stringify(HEADER)).toString('base64url');
/** How far the clock of the issuing node may be ahead. */
const SKEW_SECONDS = 60;
const NO_PARENT = new Uint8Array(DIGEST_BYTES);

const claimsSchema = z.strictObject({
  /** The name of the parent key. */
  sub: z.string(),
  tenant: z.string().optional(),
  /** Lets the issuing client check the tenant key that it attaches. */
  tenantId: z.string().optional(),
  label: z.string().optional(),
  exp: z.int(),
});

/** Exporting a key is too slow to repeat for every request. */
const exportedKeys = new WeakMap<KeyObject, Uint8Array>();

export function macKey({ identity, reader }: Node, parentHash: Uint8Array, tenant?: string): Uint8Array {
  const { logKey } = identity;
  const secret = exportedKeys.get(logKey) ?? logKey.export({ format: 'der', type: 'pkcs8' });
  exportedKeys.set(logKey, secret);
  const mac = createHmac('sha256', secret)
    .update(`qed viewer token v1\n${identity.origin}\n`)
    .update(parentHash);
  // The token's suffix would have a stale tenant key, which proves any event absent.
  const { tenantSecret } = reader.view;
  return (tenant !== undefined && tenantSecret ? mac.update(tenantSecret) : mac).digest();
}

export function signToken(key: Uint8Array, claims: z.output<typeof claimsSchema>): Promise<string> {
  return new SignJWT(claims).setProtectedHeader(HEADER).sign(key);
}

/** Tells viewer tokens from other JWTs, without verifying them. */
export function isViewerToken(token: string): boolean {
  return token.startsWith(`${ENCODED_HEADER}.`);
}

/**
 * Returns the claims of an authentic, unexpired token; `name` is its parent key. The caller checks
 * the status, scopes and tenant of that key.
 */
export async function verifyToken(node: Node, token: string, keyNamed: (name: string) => ApiKey | undefined) {
  try {
    const claims = claimsSchema.safeParse(decodeJwt(token)).data;
    if (!claims || claims.exp > Date.now() / 1000 + TOKEN_SECONDS_MAX + SKEW_SECONDS) return undefined;
    const parent = keyNamed(claims.sub);
    // An unknown parent takes the same work, so that latency does not reveal key names.
    await jwtVerify(token, macKey(node, parent?.digest ?? NO_PARENT, claims.tenant), {
      algorithms: [ALGORITHM],
      typ: TYPE,
      currentDate: new Date(Date.now()),
    });
    return parent && { name: parent.name, tenant: claims.tenant, label: claims.label };
  } catch (error) {
    if (error instanceof JOSEError) return undefined;
    throw error;
  }
}
