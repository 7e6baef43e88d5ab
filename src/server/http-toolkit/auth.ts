// Authorization with scoped API keys. It implements the table under "Confidentiality" in
// docs/design/security.md, and "Requests" in section 7 of docs/reference/spec.md.
//
// A request passes two questions. `needsKey` decides whether strangers may make it, from the
// `Protection` of the listener and the table `OPEN_TO_ANYONE`. If not, the credential must have one
// of `SCOPES_FOR` its permission. The protection follows from the keys and tenants in use, not from
// a setting, so that a trial needs no set-up and no forgotten flag exposes a log in production.
//
// The node stores only SHA-256 digests of keys. That is sufficient for long random keys (`openssl
// rand -hex 32`), but short keys can be brute-forced. `isGuessable` detects them.
import { timingSafeEqual, type KeyObject } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { type IncomingHttpHeaders } from 'node:http';
import { decodeHex } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { QedError, reasonOf, usage } from '../../core/base/errors.ts';
import { APPLICATION_KEY_PREFIX, mixesApplicationScope } from '../../core/protocol/api-key.ts';
import { isName, isOidcName, LOCAL_PREFIX } from '../../core/protocol/writer-identity.ts';
import { SCOPES, type Scope } from '../../core/protocol/system-events/log-view.ts';

export type { Scope };

/**
 * What a route requires. `verify` covers signed snapshots and consistency proofs. `read` covers
 * entries and tiles. A guessed payload can be tested against them, or with a `membership` proof.
 * `offsets` covers the progress of gateways and of the archive. `read-private` covers headers,
 * payloads and index proofs of all tenants. `retention` covers policies, and its handler must
 * restrict an application's key.
 *
 * `append`, `erase` and `read-tenant` admit bound credentials, so their handlers must restrict the
 * request with tenant-access.ts.
 */
export type Permission =
  | Exclude<Scope, 'application'>
  | 'anyone'
  | 'any-key'
  | 'verify'
  | 'offsets'
  | 'membership'
  | 'read-tenant'
  | 'read-private'
  | 'retention'
  | 'tenant-secret';

/** The identity of a request. */
export interface Credential {
  /** The writer of its events. Empty without a valid key. A viewer token has its parent's. */
  readonly name: string;
  /** What the caller may do. `admin` includes the other scopes. */
  readonly scopes: readonly Scope[];
  readonly tenant?: string | undefined;
  readonly label?: string | undefined;
  /** True for a viewer token. It is always bound: without `tenant`, to the default tenant. */
  readonly isToken?: boolean;
  /** The SHA-256 of the key. Absent for tokens. */
  readonly digest?: Uint8Array;
  /** Why the presented key is unusable. Thrown only if the request needs a key. */
  readonly rejection?: () => QedError;
  /** For the access and request logs: the name of a credential that is authentic, but rejected. */
  readonly rejectedName?: string;
  /** The name of the presented API key, if it is revoked, rotated, expired or suspended. */
  readonly inactiveKey?: string;
}

/** Resolves anything but a local key. With `isLinearizable`, it reflects every revocation. */
export type Resolver = (presented: string, isLinearizable: boolean) => Credential | Promise<Credential>;

/**
 * Checks a token of the OpenID Connect issuer. Never rejects. A valid token has only the scope
 * `read`, and a name that no key can have and that is the same on all nodes with this signing key.
 * `isDenied` is asked about that name and about `oidc:SUBJECT`.
 */
export type OidcAuthenticator = (
  token: string,
  logKey: KeyObject,
  isDenied?: (name: string) => boolean,
) => Promise<Credential>;

/** Both methods reject if this node cannot confirm its state with the leader. */
export interface ReadBarrier {
  /** Resolves when local state reflects everything that was acknowledged before the call. */
  readonly current: () => Promise<void>;
  /** Like `current`, but recent contact with the leader suffices if this node has the version. */
  readonly recent: (version?: number) => Promise<void>;
}

export interface ApiKey extends Credential {
  readonly digest: Uint8Array;
}

export interface Access {
  readonly keys: readonly ApiKey[];
  /** For a service whose only key is not QED_API_KEY: the hint of every denial. */
  readonly keyHint?: string;
  /** True with a key file, even an empty one: removing the last key must not open the node. */
  readonly hasKeyFile?: boolean;
  /** True if even snapshots need a key: for listeners that serve only their own process or user. */
  readonly readsNeedKey?: boolean;
  /** True if `read` and `membership` need no key, even on a private log. */
  readonly publicProofs?: boolean;
  /** True once the log has a tenant secret. Private reads and administration then need a key. */
  readonly hasTenants?: boolean;
  /** True once any key was logged, even if all are revoked. */
  readonly hasLoggedKeys?: boolean;
  /** True while the node may not have replicated the first logged key. */
  readonly mayLackKeys?: boolean;
  /** True once the node knows that it has left its cluster, whose erasures no longer reach it. */
  readonly isRemoved?: boolean;
  /** Logged keys and people that this node rejects. Unlike a revocation, it needs no quorum. */
  readonly deniedKeys?: ReadonlySet<string> | undefined;
  /** Authenticates the tokens of an identity provider. Absent without single sign-on. */
  readonly oidc?: OidcAuthenticator | undefined;
  /** Waits until the replicated credentials are current. Absent on servers without such state. */
  readonly barrier?: ReadBarrier;
  readonly resolve?: Resolver;
}

export function rejected(rejection: () => QedError): Credential {
  return { name: '', scopes: [], rejection };
}

export const ANONYMOUS: Credential = { name: '', scopes: [] };
export const INVALID = rejected(() => new QedError('unauthorized', 'invalid API key', { hint: KEY_HINT }));

const UNBOUND_ONLY: readonly Permission[] = ['admin', 'retention', 'read-private', 'tenant-secret'];

/** The permissions of the scope `application`. None lists tenants, or reads several at once. */
const FOR_APPLICATIONS: readonly Permission[] = [
  'any-key',
  'append',
  'membership',
  'offsets',
  'read-tenant',
  'retention',
  'tenant-secret',
  'verify',
];

/** The other scopes that grant each permission. Any one of them suffices. */
const SCOPES_FOR: Readonly<Record<Permission, readonly Scope[]>> = {
  anyone: [],
  append: ['append'],
  admin: ['admin'],
  read: ['read'],
  erase: ['erase'],
  'any-key': SCOPES,
  verify: SCOPES,
  offsets: SCOPES,
  membership: ['read'],
  'read-tenant': ['read'],
  'read-private': ['read'],
  retention: ['admin'],
  'tenant-secret': SCOPES,
};

/** How much a listener keeps from callers without a key. */
export type Protection =
  /** No key and no tenant, as in a first trial. */
  | 'none'
  /** The log has tenants, but this node was started without its key. */
  | 'tenants-without-key'
  /** Only the key of `--api-key`, as in the tutorial, whose agents read proofs without it. */
  | 'single-key'
  /** A key file, logged keys, single sign-on, or tenants and a key. */
  | 'private'
  /** The listener has keys, and `readsNeedKey`. */
  | 'closed';

/** The permissions that need no key. One that is not listed needs a key, so a new one is closed. */
const OPEN_TO_ANYONE: Readonly<Record<Protection, readonly Permission[]>> = {
  none: Object.keys(SCOPES_FOR) as Permission[],
  // Without `admin`, because anyone could create a key for all tenants.
  'tenants-without-key': ['anyone', 'verify', 'any-key', 'append'],
  'single-key': ['anyone', 'verify', 'offsets', 'read', 'membership'],
  private: ['anyone', 'verify'],
  closed: ['anyone'],
};

/** A shorter key can be guessed. */
const KEY_CHARS_MIN = 24;
const KEY_HINT = 'Use a current key from qed key create, qed start --api-key or --api-keys-file.';

export function singleKey(key: string): ApiKey {
  return { name: `${LOCAL_PREFIX}default`, digest: nativeDigest(key), scopes: ['admin'] };
}

export function isGuessable(key: string): boolean {
  return key.length < KEY_CHARS_MIN || new Set(key).size < 8;
}

/**
 * Reads the keys in a file. Each line has a name, its scopes separated by commas, and the SHA-256
 * of the key in hex. Empty lines and lines that begin with # are skipped.
 */
export function readApiKeys(path: string): readonly ApiKey[] {
  const hint = 'Create the file with qed generate api-key, or a whole set-up with qed generate deployment.';
  const keys = readLines(path, hint).map(({ line, where }) => parseKeyLine(line.split(/\s+/), where));
  const names = new Set(keys.map(({ name }) => name));
  if (names.size < keys.length) throw badLine(path, 'two keys have the same name');
  return keys;
}

/** Reads a file with one key name, person's logged name or `oidc:SUBJECT` per line. */
export function readDeniedKeys(path: string): ReadonlySet<string> {
  const names = readLines(path).map(({ line, where }) => {
    // A trailing comment would pass for part of the subject, and nobody would be denied.
    if (isName(line) || /^oidc:(?!.*\s#)\S/.test(line)) return line;
    throw usage(`${where}: expected the name of a logged key, or oidc:SUBJECT, and nothing else`);
  });
  return new Set(names);
}

function readLines(
  path: string,
  hintIfMissing?: string,
): { readonly line: string; readonly where: string }[] {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (cause) {
    throw new QedError('key-file-failed', `cannot read API keys from ${path}: ${reasonOf(cause)}`, {
      cause,
      hint: (cause as NodeJS.ErrnoException).code === 'ENOENT' ? hintIfMissing : undefined,
    });
  }
  return text
    .split('\n')
    .map((line, at) => ({ line: line.trim(), where: `${path}, line ${at + 1}` }))
    .filter(({ line }) => line !== '' && !line.startsWith('#'));
}

export function parseKeyLine([name, scopeList, hex, ...rest]: readonly string[], where: string): ApiKey {
  const digest = decodeHex(hex ?? '', DIGEST_BYTES);
  if (name === undefined || digest === undefined || rest.length > 0) {
    throw badLine(where, 'expected a name, scopes and 64 lower-case hex digits');
  }
  if (!isName(name) || name === 'default')
    throw badLine(where, 'a name must have 1 to 64 letters, digits, ".", "_" or "-", and not be "default"');
  const scopes = (scopeList ?? '').split(',').map((word) => {
    const scope = SCOPES.find((known) => known === word);
    if (scope === undefined) throw badLine(where, `a scope is not one of ${SCOPES.join(', ')}`);
    return scope;
  });
  if (mixesApplicationScope({ scopes }))
    throw badLine(where, 'the scope application cannot be combined with another');
  return { name: LOCAL_PREFIX + name, digest, scopes };
}

function badLine(where: string, why: string): QedError {
  return usage(`${where}: ${why}`, {
    hint: 'This adds a valid line: qed generate api-key ci --scope append,read -o FILE',
  });
}

/** Synchronous for valid keys. Local keys are compared in constant time. */
export function credentialOf(
  { keys, resolve }: Pick<Access, 'keys' | 'resolve'>,
  headers: IncomingHttpHeaders,
  isLinearizable = false,
): Credential | Promise<Credential> {
  const presented = presentedKey(headers);
  if (presented === undefined) return ANONYMOUS;
  // Clients append the tenant of a bound credential after "~".
  return findKey(keys, presented) ?? resolve?.(presented.split('~', 1)[0]!, isLinearizable) ?? INVALID;
}

export function hasKeys({ keys, hasKeyFile = false, hasLoggedKeys = false, oidc }: Access): boolean {
  return keys.length > 0 || hasKeyFile || hasLoggedKeys || oidc !== undefined;
}

export function isBound({ tenant, isToken = false }: Credential): boolean {
  return isToken || tenant !== undefined;
}

/** True for an API key with the scope `application`, but not for its viewer tokens. */
export function isApplication({ scopes }: Credential): boolean {
  return scopes.includes('application');
}

/**
 * True for the credentials that may be used from the internet: bound keys, viewer tokens and
 * applications' keys. They read one tenant at a time, and get the smaller shares of resources.
 */
export function isConfined(credential: Credential): boolean {
  return isBound(credential) || isApplication(credential);
}

export function isAdministrative(permission: Permission): boolean {
  return permission === 'erase' || permission === 'retention' || permission === 'admin';
}

export function isWritePermission(permission: Permission): boolean {
  return permission === 'append' || isAdministrative(permission);
}

export function hasScopeFor(credential: Credential, permission: Permission): boolean {
  if (isApplication(credential)) return FOR_APPLICATIONS.includes(permission);
  return credential.scopes.some((scope) => scope === 'admin' || SCOPES_FOR[permission].includes(scope));
}

export function hasValidKey({ name }: Credential): boolean {
  return name !== '';
}

/**
 * The name of the API key, valid or not, whose secret the caller has presented. Undefined for
 * tokens, which are handed to people who must not be able to page the operator.
 */
export function knownKeyOf({ name, digest, inactiveKey }: Credential): string | undefined {
  return digest ? name : inactiveKey;
}

export function isPermitted(access: Access, permission: Permission, credential: Credential): boolean {
  if (isBound(credential) && UNBOUND_ONLY.includes(permission)) return false;
  if (!needsKey(access, permission)) return true;
  // Reads and membership proofs both reveal digests of other tenants. A bound key needs membership
  // proofs for its own events.
  if (permission === 'read' && isBound(credential)) return false;
  if (permission === 'membership' && credential.isToken) return false;
  return hasScopeFor(credential, permission);
}

export function revealsDigests(permission: Permission): boolean {
  return permission === 'read' || permission === 'membership';
}

export function protectionOf(access: Access): Protection {
  const { readsNeedKey, hasKeyFile, hasLoggedKeys, hasTenants, oidc } = access;
  if (!hasKeys(access)) return hasTenants ? 'tenants-without-key' : 'none';
  if (readsNeedKey) return 'closed';
  return hasKeyFile || hasLoggedKeys || hasTenants || oidc ? 'private' : 'single-key';
}

/** True if the first logged key would end this access. */
function endsWithLoggedKey(access: Access, permission: Permission, credential: Credential): boolean {
  return (
    isPermitted(access, permission, credential) &&
    !isPermitted({ ...access, hasLoggedKeys: true }, permission, credential)
  );
}

function needsKey(access: Access, permission: Permission): boolean {
  const protection = protectionOf(access);
  if (access.publicProofs && revealsDigests(permission)) return protection === 'closed';
  return !OPEN_TO_ANYONE[protection].includes(permission);
}

export function checkAccess(access: Access, permission: Permission, credential: Credential): void {
  if (access.isRemoved && permission !== 'anyone') {
    throw new QedError('node-removed', 'this node was removed from its cluster', {
      hint: 'Use another node. To rejoin this one, stop it and run qed rebuild.',
    });
  }
  if (access.mayLackKeys && endsWithLoggedKey(access, permission, credential)) {
    throw new QedError('busy', 'cannot check whether the log requires an API key: this node is catching up', {
      hint: 'Retry, use another node, or use a local key of this node.',
    });
  }
  if (isPermitted(access, permission, credential)) return;
  if (access.keyHint !== undefined)
    throw new QedError('unauthorized', 'missing or invalid API key', { hint: access.keyHint });
  if (credential === ANONYMOUS) {
    throw new QedError('unauthorized', missingKeyMessage(access, permission), {
      hint: hasKeys(access)
        ? 'Pass it with -k or QED_API_KEY; over HTTP, in the Api-Key or Authorization: Bearer header.'
        : 'The log has tenants, but this node has no key. Restart it with QED_API_KEY.',
    });
  }
  if (credential.rejection) throw credential.rejection();
  if (hasScopeFor(credential, permission)) {
    const needed =
      permission === 'membership' ? 'an API key, not a viewer token' : 'a key that is not bound to a tenant';
    throw new QedError('forbidden', `this request needs ${needed}`, {
      hint: 'Read the events of one tenant with qed search, or POST /proofs/label.',
    });
  }
  if (isApplication(credential)) throw beyondApplication(permission);
  if (isOidcName(credential.name)) {
    throw new QedError('forbidden', 'single sign-on grants only the scope read', {
      hint: `Use an API key with the scope ${SCOPES_FOR[permission].join(' or ')}.`,
    });
  }
  throw new QedError(
    'forbidden',
    `the API key does not have the scope ${SCOPES_FOR[permission].join(' or ')}`,
    { hint: 'Use another key, or create one with qed key create --scope.' },
  );
}

function beyondApplication(permission: Permission): QedError {
  const other = `a key with the scope ${SCOPES_FOR[permission].join(' or ')}, on the node's private address`;
  if (isAdministrative(permission)) {
    return new QedError('forbidden', 'a key with the scope application cannot erase or administer', {
      hint: `Use ${other}.`,
    });
  }
  return new QedError('forbidden', 'a key with the scope application reads only one tenant at a time', {
    hint:
      `Search one tenant, or use ${other}. If you did name a tenant, and the key does not begin with ` +
      `${APPLICATION_KEY_PREFIX}, clients cannot recognise it: replace it with qed generate api-key.`,
  });
}

function missingKeyMessage(access: Access, permission: Permission): string {
  if (revealsDigests(permission) && !access.readsNeedKey)
    return `this request needs an API key with the scope read: the log has ${whyPrivate(access)}, and the node runs without --public-proofs`;
  return `${permission.startsWith('read-') ? 'reading events' : 'this request'} needs an API key`;
}

function whyPrivate({ hasTenants, hasLoggedKeys, oidc }: Access): string {
  if (hasTenants) return 'tenants';
  if (hasLoggedKeys) return 'logged keys';
  return oidc ? 'single sign-on' : 'an API key file';
}

/** The first named tenant makes all events private, which would lock out a log without keys. */
export function checkTenantAccess(credential: Credential): void {
  if (credential.rejection) throw credential.rejection();
  if (!hasValidKey(credential))
    throw new QedError('unauthorized', 'a named tenant needs an API key', { hint: KEY_HINT });
}

export function presentedKey(headers: IncomingHttpHeaders): string | undefined {
  const plain = headers['api-key'];
  if (typeof plain === 'string') return plain;
  return /^Bearer (\S+)$/i.exec(headers.authorization ?? '')?.[1] ?? basicPassword(headers);
}

/** The user name is ignored. */
export function basicPassword({ authorization = '' }: IncomingHttpHeaders): string | undefined {
  const encoded = /^Basic (\S+)$/i.exec(authorization)?.[1];
  return encoded && /^[^:]*:(.*)$/s.exec(Buffer.from(encoded, 'base64').toString())?.[1];
}

function findKey(keys: readonly ApiKey[], presented: string): ApiKey | undefined {
  const digest = nativeDigest(presented);
  return keys.reduce<ApiKey | undefined>(
    (found, key) => (timingSafeEqual(key.digest, digest) ? key : found),
    undefined,
  );
}
