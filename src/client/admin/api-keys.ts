// Reads and changes logged API keys. The tenant key of a bound API key is derived here, from the
// proven tenant secret.
import { QedError } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { encodeUtf8, equalBytes } from '../../core/crypto/encoding.ts';
import { portableHash } from '../../core/crypto/hash.ts';
import {
  credentialEvent,
  credentialStatus,
  type CredentialChange,
} from '../../core/protocol/system-events/credential.ts';
import { EMPTY_VIEW, SCOPES, type Scope } from '../../core/protocol/system-events/log-view.ts';
import { DEFAULT_TENANT_ID } from '../../core/protocol/tenant.ts';
import { formatBoundCredential } from '../../core/verify/live/bound-credential.ts';
import { type LabelReader } from '../find.ts';
import { postJson } from '../../core/verify/live/caller.ts';
import { type ApiRequest } from '../transport/request-retry.ts';
import { readSettingHistory } from './setting-history.ts';
import { readChangeResponse, unexpectedResponse, type Change, type ChangeResponse } from './submit.ts';

/**
 * The form of an API key's secret. It allows no tenant suffix, with which the server could choose
 * the tenant key.
 */
const SECRET = /^qed_[\w-]{43}$/;

export interface KeyRequest {
  readonly name: string;
  /** The tenant that the API key is bound to. */
  readonly tenant: string | undefined;
  /** Unix time in milliseconds. Default: never for a new API key, and unchanged for a rotation. */
  readonly expiresAt: number | undefined;
}

export interface IssuedKey extends ChangeResponse {
  /** The whole credential: the secret, followed by the tenant of a bound API key. */
  readonly key: string;
  readonly secret: string;
}

export type KeyChange<Response extends ChangeResponse> = Change<CredentialChange, Response>;

/** Derives the API keys from the proven chain of their changes, as a node does. */
export async function readApiKeys(client: LabelReader, now: number) {
  const { history, verdict } = await readSettingHistory(client, credentialEvent, undefined);
  let view = EMPTY_VIEW;
  for (const change of history) {
    const context = { ...change, tenantId: DEFAULT_TENANT_ID };
    view = credentialEvent.apply!({ ...change, salt: new Uint8Array() }, context, view);
  }
  const keys = view.credentials.values().map((key) => {
    const status = credentialStatus(view, key);
    const hasExpired = status !== 'revoked' && (key.expiresAt ?? Infinity) <= now;
    return { ...key, status: hasExpired ? ('expired' as const) : status };
  });
  return { keys, history, verdict };
}

/**
 * The tenant that an API key is bound to, from the verified log. Throws if another is `expected`.
 */
export async function boundTenantOf(
  client: LabelReader,
  name: string,
  expected: string | undefined,
): Promise<string | undefined> {
  for await (const { payload } of client.findByLabel('qed:credential', { tenant: null })) {
    const logged = payload && credentialEvent.decode(payload);
    if (logged?.action !== 'create' || logged.name !== name) continue;
    if (expected !== undefined && logged.tenant !== expected)
      throw new QedError('bad-request', `the API key ${name} is not bound to ${expected}`);
    return logged.tenant ?? undefined;
  }
  throw new QedError('not-found', `there is no logged key ${name}`, { hint: 'See qed key list.' });
}

export function keyCreation(wanted: KeyRequest, scopes: readonly Scope[]): KeyChange<IssuedKey> {
  const { name, tenant, expiresAt } = wanted;
  return issuing(
    wanted,
    postJson('/keys', { name, scopes, tenant, expiresAt }),
    (logged) =>
      logged.action === 'create' &&
      logged.tenant === (tenant ?? null) &&
      SCOPES.every((scope) => logged.scopes.includes(scope) === scopes.includes(scope)),
  );
}

/**
 * Rotates an API key. The caller must take the tenant from the verified log: a false tenant would
 * get its key disclosed.
 */
export function keyRotation(wanted: KeyRequest): KeyChange<IssuedKey> {
  const request = postJson(`${pathOf(wanted.name)}/rotate`, { expiresAt: wanted.expiresAt });
  return issuing(wanted, request, ({ action }) => action === 'rotate');
}

export function keyRevocation(name: string): KeyChange<ChangeResponse> {
  return statusChange('revoke', name, postJson(`${pathOf(name)}/revoke`, {}));
}

/** Reactivates an API key that a restore suspended, or without a name all of them. */
export function keyConfirmation(name: string | undefined): KeyChange<ChangeResponse> {
  return statusChange('confirm', name ?? null, postJson('/keys/confirm', { name }));
}

const pathOf = (name: string): string => `/keys/${encodeURIComponent(name)}`;

function statusChange(
  action: 'revoke' | 'confirm',
  name: string | null,
  request: ApiRequest,
): KeyChange<ChangeResponse> {
  return {
    type: credentialEvent,
    send: async (submit) => readChangeResponse(await submit(request)),
    matches: (logged) => logged.action === action && logged.name === name,
  };
}

function issuing(
  { name, tenant, expiresAt }: KeyRequest,
  request: ApiRequest,
  isRequested: (logged: CredentialChange) => boolean,
): KeyChange<IssuedKey> {
  return {
    type: credentialEvent,
    async send(submit, client) {
      const json = await submit(request);
      const { version } = readChangeResponse(json);
      const secret = fieldOf(json, 'key');
      if (typeof secret !== 'string' || !SECRET.test(secret)) throw unexpectedResponse();
      if (tenant === undefined) return { key: secret, secret, version };
      const tenantKey = await client.tenantKey(tenant).catch((cause: unknown) => {
        if (!(cause instanceof QedError)) throw cause;
        throw new QedError(cause.code, cause.message, {
          cause,
          hint: `The key is logged, but its tenant key is not verified. Retry with qed key rotate ${name}.`,
        });
      });
      return { key: formatBoundCredential(secret, tenantKey), secret, version };
    },
    matches: (logged, { secret }) =>
      isRequested(logged) &&
      logged.name === name &&
      logged.expiresAt === expiresAt &&
      equalBytes(logged.keyHash!, portableHash.digest(encodeUtf8(secret))),
    confirmed: ['key', 'secret'],
    nextKey: ({ secret }) => secret,
  };
}
