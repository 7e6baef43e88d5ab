// Submits the administrative change of a command, and reports whether the verified log has it.
import { randomBytes } from 'node:crypto';
import { type InferredOptionTypes } from 'yargs';
import { hasCode } from '../../src/base/errors.ts';
import { fieldsOf } from '../../src/base/json.ts';
import {
  checkFromError,
  decideVerdict,
  VERDICT_EXIT_CODES,
  type CheckResult,
  type ScopedVerdict,
  type Verdict,
} from '../../src/base/verdict.ts';
import { type Client } from '../../src/client/client.ts';
import { type TenantOption } from '../../src/client/session.ts';
import { readCredential } from '../../src/client/tenants.ts';
import { encodeHex } from '../../src/crypto/encoding.ts';
import { NONCE_BYTES, type Salted } from '../../src/protocol/system-events/codec.ts';
import { type SystemEvent } from '../../src/protocol/system-events/system-event.ts';
import { type ApiRequest } from '../../src/client/transport/request-retry.ts';
import { confirmChange, markChange, unconfirmed } from '../../src/client/admin/change.ts';
import { keysOf } from '../../src/verify/trust.ts';
import { adminUrls, apiOptions, UNVERIFIED } from '../cli/admin.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { apiRequest } from './admin-request.ts';
import { liveKey } from '../../src/verify/saved-key.ts';
import { connect, connectionOptions, trustOptions, type ConnectionFlags } from './connect.ts';

export const changeOptions = { ...trustOptions, verify: connectionOptions.verify, ...apiOptions } as const;

export function connectionFlagsOf(flags: InferredOptionTypes<typeof changeOptions>): ConnectionFlags {
  return {
    ...flags,
    endpoint: adminUrls(flags, 'endpoint'),
    forget: false,
    discover: false,
    'max-age': undefined,
  };
}

interface Change<Value, Response> {
  readonly type: SystemEvent<Salted<Value>>;
  /** The tenant whose chain has the event. */
  readonly tenant?: TenantOption | undefined;
  /** `submit` adds the nonce and the origin to the request, and sends it once. */
  readonly send: (submit: (request: ApiRequest) => Promise<unknown>, client: Client) => Promise<Response>;
  /** The origin that the request refers to. Default: the current one. */
  readonly origin?: ((client: Client) => Promise<string>) | undefined;
  /** Whether the logged value is what was requested and reported. */
  readonly matches: (logged: Value, response: Response, client: Client) => boolean | Promise<boolean>;
  /** The fields of the response that `matches` compares, besides `version`. */
  readonly confirmed?: readonly string[];
  /** The API key to read with if the change has invalidated the caller's. */
  readonly nextKey?: (response: Response) => string;
  /** The client of a caller that reads afterwards, whose head must include the change. */
  readonly client?: Client | undefined;
}

interface Outcome<Response> {
  readonly response: Response;
  readonly json: Response & { readonly verified: boolean; readonly verdict: Verdict };
  /** The result of the confirmation, as text. */
  readonly text: string;
  readonly exitCode: number;
}

/** A denied read is incomplete like any other failure to confirm, because a proxy can forge it. */
export async function submitChange<Value, Response extends { readonly version: number }>(
  flags: ConnectionFlags,
  context: ProcessContext,
  change: Change<Value, Response>,
): Promise<Outcome<Response>> {
  const open = (key: string | undefined) => connect({ ...flags, 'api-key': key, tenant: undefined }, context);
  // First, so that invalid trust settings leave the log unchanged.
  const client = change.client ?? (await open(readCredential(flags['api-key'], undefined).secret)).client;
  const nonce = encodeHex(randomBytes(NONCE_BYTES));
  const current = await currentOrigin(client);
  const origin = (await change.origin?.(client)) ?? current;
  const submit = (request: ApiRequest): Promise<unknown> =>
    apiRequest(flags, context, markChange(request, nonce, origin));
  const response = await change.send(submit, client);
  const confirm = (reader: Client) =>
    confirmChange(reader, {
      type: change.type,
      tenant: change.tenant,
      version: response.version,
      nonce,
      matches: (logged) => change.matches(logged, response, reader),
    });
  const checks = !flags.verify
    ? [unconfirmed('verification is disabled by --no-verify')]
    : await confirm(client)
        .catch(async (error: unknown) => {
          if (!change.nextKey || !hasCode(error, 'unauthorized')) throw error;
          const next = await open(change.nextKey(response));
          return confirm(next.client);
        })
        .catch((error: unknown) => [checkFromError('change', error)]);
  const verdict = verdictOn(response, change.confirmed ?? [], checks);
  return {
    response,
    json: { ...response, verified: verdict.status === 'verified', verdict },
    text: describe(verdict, response.version),
    exitCode: flags.verify ? VERDICT_EXIT_CODES[verdict.status] : 0,
  };
}

/** Verifies the log if it may have been recovered, so that a loss is reported before the change. */
async function currentOrigin(client: Client): Promise<string | undefined> {
  const { trust } = client;
  if (!trust || keysOf(trust).length === 1) return trust?.log.name;
  try {
    return liveKey(trust, await client.snapshot()).name;
  } catch (error) {
    if (hasCode(error, 'log-empty')) return trust.log.name;
    throw error;
  }
}

/** Every other field of the response is only the node's report. */
function verdictOn(
  response: unknown,
  confirmed: readonly string[],
  checks: readonly CheckResult[],
): ScopedVerdict {
  const names = Object.keys(fieldsOf(response));
  const notChecked = names.filter((name) => name !== 'version' && !confirmed.includes(name));
  return { ...decideVerdict(['change'], checks), notChecked };
}

function describe({ status, checks }: Verdict, version: number): string {
  if (status === 'verified') return `Verified: event ${version} records this change.`;
  const causes = checks.filter((check) => check.status !== 'verified').map(({ message }) => message);
  return `${UNVERIFIED} Verification ${status === 'failed' ? 'failed' : 'is incomplete'}: ${causes.join('; ')}.`;
}
