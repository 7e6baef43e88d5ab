// Submits an administrative change, and checks that the verified log has it. The command line and
// the console describe their changes with the same values, and differ only in their connection.
import { hasCode, QedError } from '../../core/base/errors.ts';
import { fieldsOf } from '../../core/base/json.ts';
import { checkFromError, decideVerdict } from '../../core/base/verdict.ts';
import { encodeHex, isSize } from '../../core/crypto/encoding.ts';
import { NONCE_BYTES, type Salted } from '../../core/protocol/system-events/codec.ts';
import { type SystemEvent } from '../../core/protocol/system-events/system-event.ts';
import { liveKey } from '../../core/verify/saved-key.ts';
import { keysOf, type TrustRoot } from '../../core/verify/trust.ts';
import { type TenantKey } from '../../core/protocol/tenant.ts';
import { type LabelReader } from '../find.ts';
import { type ListOptions } from '../list.ts';
import { type SnapshotFound } from '../proof-requests.ts';
import { type TenantOption } from '../../core/verify/live/session.ts';
import { listCaveats, type Caveat, type ScopedVerdict } from '../../core/verify/caveats.ts';
import { confirmChange, markChange, unconfirmed, type Send } from './change.ts';

/** The verifying reads that every change needs. A change that needs more names its own reader. */
export interface AdminReader extends LabelReader {
  /** Undefined if verification is disabled. */
  readonly trust: TrustRoot | undefined;
  readonly snapshot: () => Promise<SnapshotFound>;
  readonly tenantKey: (name: string) => Promise<TenantKey>;
  readonly list: (options: ListOptions) => AsyncIterable<unknown>;
}

export interface AdminConnection<Reader = AdminReader> {
  /**
   * The client that verifies the changes. It has no tenant of its own, because tenants inherit
   * settings.
   */
  readonly client: Reader;
  readonly send: Send;
  /** Opens a client like `client` with another API key. */
  readonly reconnect: (apiKey: string) => Reader | Promise<Reader>;
}

export interface ChangeResponse {
  /** The version at which the node claims to have logged the change. */
  readonly version: number;
}

export interface Change<Value, Response extends ChangeResponse, Reader = AdminReader> {
  readonly type: SystemEvent<Salted<Value>>;
  /** The tenant whose chain has the event. */
  readonly tenant?: TenantOption | undefined;
  /**
   * Sends the change and parses the response. `submit` adds the nonce and the origin to the
   * request, and sends it once.
   */
  readonly send: (submit: Send, client: Reader) => Promise<Response>;
  /** The origin that the request refers to. Default: the current one. */
  readonly origin?: ((client: Reader) => Promise<string>) | undefined;
  /** Whether the logged value is what was requested and reported. */
  readonly matches: (logged: Value, response: Response, client: Reader) => boolean | Promise<boolean>;
  /** The fields of the response that `matches` compares, besides `version`. */
  readonly confirmed?: readonly string[];
  /** The API key to read with if the change has invalidated the caller's. */
  readonly nextKey?: (response: Response) => string;
}

export interface ChangeResult<Response extends ChangeResponse = ChangeResponse> {
  readonly response: Response;
  /** Whether the log has the change. The caveat `response-fields` names what is only reported. */
  readonly verdict: ScopedVerdict;
}

/**
 * Submits and confirms a change. Throws if the request fails, but returns any verdict, because the
 * change may be in effect. A denied read is incomplete like any other failure to confirm, because a
 * proxy can forge it.
 */
export async function applyChange<Value, Response extends ChangeResponse, Reader extends AdminReader>(
  { client, send, reconnect }: AdminConnection<Reader>,
  change: Change<Value, Response, Reader>,
): Promise<ChangeResult<Response>> {
  const nonce = encodeHex(crypto.getRandomValues(new Uint8Array(NONCE_BYTES)));
  const current = await currentOrigin(client);
  const origin = (await change.origin?.(client)) ?? current;
  const response = await change.send((request) => send(markChange(request, nonce, origin)), client);
  const confirm = (reader: Reader) =>
    confirmChange(reader, {
      type: change.type,
      tenant: change.tenant,
      version: response.version,
      nonce,
      matches: (logged) => change.matches(logged, response, reader),
    });
  const checks = !client.trust
    ? [unconfirmed('verification is disabled')]
    : await confirm(client)
        .catch(async (error: unknown) => {
          if (!change.nextKey || !hasCode(error, 'unauthorized')) throw error;
          return confirm(await reconnect(change.nextKey(response)));
        })
        .catch((error: unknown) => [checkFromError('change', error)]);
  const confirmed = ['version', ...(change.confirmed ?? [])];
  const fields = Object.keys(response).filter((name) => !confirmed.includes(name));
  const caveats: Caveat[] = fields.length > 0 ? [{ code: 'response-fields', fields }] : [];
  return { response, verdict: { ...decideVerdict(['change'], checks), ...listCaveats(caveats) } };
}

/**
 * The log's current origin. Verifies the log if it may have been recovered, so that a loss is
 * reported before the change.
 */
async function currentOrigin(client: AdminReader): Promise<string | undefined> {
  const { trust } = client;
  if (!trust || keysOf(trust).length === 1) return trust?.log.name;
  try {
    return liveKey(trust, await client.snapshot()).name;
  } catch (error) {
    if (hasCode(error, 'log-empty')) return trust.log.name;
    throw error;
  }
}

/** Parses the response to a change: validates its version, and keeps the other fields. */
export function readChangeResponse(json: unknown): ChangeResponse {
  const fields = fieldsOf(json);
  const { version } = fields;
  if (typeof version !== 'number' || !isSize(version)) throw unexpectedResponse();
  return { ...fields, version };
}

export const unexpectedResponse = (): QedError =>
  new QedError('server-failed', 'unexpected response: the server is not a qed node of this version');
