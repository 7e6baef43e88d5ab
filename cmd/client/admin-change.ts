// Submits the administrative change of a command, and reports whether the verified log has it.
import { type InferredOptionTypes } from 'yargs';
import { VERDICT_EXIT_CODES, type Verdict } from '../../src/core/base/verdict.ts';
import { administration } from '../../src/client/admin/administration.ts';
import { type Administration, type LoggedChange } from '../../src/client/admin/api.ts';
import {
  applyChange,
  type AdminConnection,
  type Change,
  type ChangeResponse,
} from '../../src/client/admin/submit.ts';
import { type Client } from '../../src/client/client.ts';
import { readWholeCredential } from '../../src/client/tenants.ts';
import { readCredential } from '../../src/core/verify/live/bound-credential.ts';
import { adminUrls, apiOptions, UNVERIFIED } from '../cli/admin.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { apiRequest } from './admin-request.ts';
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

interface Report {
  /** The result of the confirmation, as text. */
  readonly text: string;
  readonly exitCode: number;
}

interface Outcome<Response> extends Report {
  readonly response: Response;
  readonly json: Response & LoggedChange;
}

/** Connects before any change is sent, so that invalid trust settings leave the log unchanged. */
async function openConnection(
  flags: ConnectionFlags,
  context: ProcessContext,
  client?: Client,
): Promise<AdminConnection<Client>> {
  const open = async (key: string | undefined) =>
    (await connect({ ...flags, 'api-key': key, tenant: undefined }, context)).client;
  return {
    client: client ?? (await open(readCredential(flags['api-key'], undefined).secret)),
    send: (request) => apiRequest(flags, context, request),
    reconnect: open,
  };
}

/** The client's methods for API keys and retention, for --tenant and with a command's hints. */
export async function openAdministration(
  flags: ConnectionFlags,
  context: ProcessContext,
): Promise<Administration> {
  const { tenant } = readWholeCredential(flags['api-key'], flags.tenant);
  return administration(await openConnection(flags, context), {
    tenant,
    allowIncomplete: true,
    now: context.now,
  });
}

/** A caller that reads afterwards passes its `client`, whose head must include the change. */
export async function submitChange<Value, Response extends ChangeResponse>(
  flags: ConnectionFlags,
  context: ProcessContext,
  change: Change<Value, Response, Client> & { readonly client?: Client },
): Promise<Outcome<Response>> {
  const { response, verdict } = await applyChange(
    await openConnection(flags, context, change.client),
    change,
  );
  const json = { ...response, verified: verdict.status === 'verified', verdict };
  return { response, json, ...reportChange(flags, json) };
}

export function reportChange(
  { verify }: Pick<ConnectionFlags, 'verify'>,
  { verdict, version }: LoggedChange,
): Report {
  return { text: describe(verdict, version), exitCode: verify ? VERDICT_EXIT_CODES[verdict.status] : 0 };
}

function describe({ status, checks }: Verdict, version: number): string {
  if (status === 'verified') return `Verified: event ${version} records this change.`;
  const causes = checks.filter((check) => check.status !== 'verified').map(({ message }) => message);
  return `${UNVERIFIED} Verification ${status === 'failed' ? 'failed' : 'is incomplete'}: ${causes.join('; ')}.`;
}
