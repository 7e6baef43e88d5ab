// Authenticates logged keys and viewer tokens against replicated state. Other tokens go to single
// sign-on, which needs none.
//
// Shippers drop events on 401, so it is returned only for a definite result. If this node may be
// missing a change, it catches up first, or returns 503.
import { QedError } from '../../../core/base/errors.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import {
  hasScopeFor,
  INVALID,
  rejected,
  type Access,
  type ApiKey,
  type Credential,
  type ReadBarrier,
  type Resolver,
} from '../../http-toolkit/auth.ts';
import { type Node } from '../../runtime/node.ts';
import { createReadBarrier } from '../../runtime/read/read-barrier.ts';
import { credentialOfKey, credentialStatus } from '../../../core/protocol/system-events/credential.ts';
import { type LoggedCredential } from '../../../core/protocol/system-events/log-view.ts';
import { hasExpired } from './expiry.ts';
import { KEY_PATTERN } from './service.ts';
import { isViewerToken, verifyToken } from '../viewer-tokens/token.ts';

const TOKEN_PATTERN = /^[\w-]+\.[\w-]+\.[\w-]*$/;

const REVOKED = rejected(() => new QedError('unauthorized', 'the API key was revoked or rotated'));
const EXPIRED = rejected(
  () =>
    new QedError('unauthorized', 'the API key has expired', {
      hint: 'An administrator can renew it with qed key rotate NAME --ttl DURATION.',
    }),
);
const INVALID_TOKEN = rejected(() => new QedError('unauthorized', 'the token is invalid or has expired'));
const SUSPENDED = rejected(
  () =>
    new QedError('key-unconfirmed', 'the API key is suspended because the log was restored or recovered', {
      hint: 'Use a local key. Once the log is writable, review qed key list and run qed key confirm.',
    }),
);
const NO_LEADER = rejected(
  () =>
    new QedError('key-unconfirmed', 'cannot check the credential: this node is behind or has no leader', {
      hint: 'Retry, use another node, or use a local key.',
    }),
);
const UNKNOWN_TOKEN_KEY = rejected(
  () =>
    new QedError(
      'key-unconfirmed',
      'cannot check the token: a node that may have issued it does not respond',
      {
        hint: 'Retry, or create a new token.',
      },
    ),
);

/** The logs name a key that has ended, so that operators can find who still uses it. */
const ended = (reason: Credential, name: string): Credential => ({ ...reason, rejectedName: name });

/** Extends the local configuration with the keys and tenants of the log. */
export function createAccess(node: Node, local: () => Access): () => Access {
  const barrier = createReadBarrier(node);
  const localKeys = rememberLocalKeys();
  const resolve = createResolver(node, local, barrier, localKeys.reject);
  return () => {
    const { tenantSecret, credentials } = node.reader.view;
    const failure = node.cluster.status().failure?.code;
    const given = local();
    localKeys.add(given.keys);
    // Runs for every request, and copying with a spread takes several microseconds.
    return {
      keys: given.keys,
      hasKeyFile: given.hasKeyFile ?? false,
      readsNeedKey: given.readsNeedKey ?? false,
      publicProofs: given.publicProofs ?? false,
      deniedKeys: given.deniedKeys,
      oidc: given.oidc,
      hasTenants: tenantSecret !== undefined,
      hasLoggedKeys: credentials.size > 0,
      mayLackKeys: credentials.size === 0 && node.isCatchingUp?.() === true,
      // On etcd, a recovery or a move replaces all members at once.
      isRemoved: failure === 'node-removed' || failure === 'engine-mismatch',
      barrier,
      resolve,
    } satisfies Required<Omit<Access, 'keyHint'>>;
  };
}

/** Remembers local keys beyond a reload, so that a writer with a removed one pages the operator. */
function rememberLocalKeys() {
  const namesByDigest = new Map<string, string>();
  let latest: readonly ApiKey[] = [];
  return {
    add: (keys: readonly ApiKey[]): void => {
      if (keys !== latest) for (const { digest, name } of keys) namesByDigest.set(encodeHex(digest), name);
      latest = keys;
    },
    reject: (presented: string): Credential => {
      const name = namesByDigest.get(encodeHex(nativeDigest(presented)));
      return name === undefined ? INVALID : { ...INVALID, inactiveKey: name };
    },
  };
}

function createResolver(
  node: Node,
  local: () => Access,
  barrier: ReadBarrier,
  rejectUnlogged: (presented: string) => Credential,
): Resolver {
  const { reader } = node;

  function keyNamed(name: string): ApiKey | undefined {
    return apiKeyOf(reader.view.credentials.get(name)) ?? local().keys.find((key) => key.name === name);
  }

  function ifActive(credential: Credential): Credential {
    const logged = reader.view.credentials.get(credential.name);
    if (!logged) return credential;
    if (local().deniedKeys?.has(logged.name)) return ended(REVOKED, logged.name);
    if (hasExpired(logged, node.clock))
      return credential.isToken ? INVALID_TOKEN : ended(EXPIRED, logged.name);
    // A read-only restore can log neither lost revocations nor a suspension.
    if (node.isReadOnly) return SUSPENDED;
    return credentialStatus(reader.view, logged) === 'active' ? credential : SUSPENDED;
  }

  function findKey(presented: string): Credential {
    const digest = nativeDigest(presented);
    const key = apiKeyOf(credentialOfKey(reader.view, digest));
    const name = key?.name ?? reader.view.credentialNames.get(encodeHex(digest));
    if (name === undefined) return rejectUnlogged(presented);
    const found = key ? ifActive(key) : ended(REVOKED, name);
    return found.rejection ? { ...found, inactiveKey: name } : found;
  }

  async function findToken(token: string): Promise<Credential> {
    const claims = await verifyToken(node, token, keyNamed);
    if (claims === 'unconfirmed') return UNKNOWN_TOKEN_KEY;
    const parent = claims && keyNamed(claims.name);
    if (!parent || !hasScopeFor(parent, 'read-tenant')) return INVALID_TOKEN;
    const { name, tenant, label } = claims;
    if (parent.tenant !== undefined && parent.tenant !== tenant) return INVALID_TOKEN;
    return ifActive({ name, scopes: ['read'], tenant, label, isToken: true });
  }

  return (presented, isLinearizable) => {
    const isKey = KEY_PATTERN.test(presented);
    if (!isKey && !TOKEN_PATTERN.test(presented)) return rejectUnlogged(presented);
    const { oidc } = local();
    if (oidc && !isKey && !isViewerToken(presented))
      return oidc(presented, node.identity.logKey, (name) => local().deniedKeys?.has(name) === true);
    const retry = (): Promise<Credential> =>
      barrier.current().then(
        () => (isKey ? findKey : findToken)(presented),
        () => NO_LEADER,
      );
    // An expiry is as final as a revocation, because only a new secret can get a later one.
    const isDefinite = (found: Credential) =>
      found.rejection === REVOKED.rejection ||
      found.rejection === EXPIRED.rejection ||
      !(found.rejection || isLinearizable);
    const confirm = (found: Credential) => (isDefinite(found) ? found : retry());
    return isKey ? confirm(findKey(presented)) : findToken(presented).then(confirm);
  };
}

function apiKeyOf(logged: LoggedCredential | undefined): ApiKey | undefined {
  if (!logged?.keyHash) return undefined;
  return {
    name: logged.name,
    scopes: logged.scopes,
    tenant: logged.tenant ?? undefined,
    digest: logged.keyHash,
  };
}
