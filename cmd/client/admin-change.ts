// Submits the administrative change of a command, and reports whether the verified log has it.
import { type InferredOptionTypes } from 'yargs';
import { VERDICT_EXIT_CODES, type Verdict } from '../../src/base/verdict.ts';
import { applyChange, type Change, type ChangeResponse } from '../../src/client/admin/submit.ts';
import { type Client } from '../../src/client/client.ts';
import { readCredential } from '../../src/verify/live/bound-credential.ts';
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

interface Outcome<Response> {
  readonly response: Response;
  readonly json: Response & { readonly verified: boolean; readonly verdict: Verdict };
  /** The result of the confirmation, as text. */
  readonly text: string;
  readonly exitCode: number;
}

/** A caller that reads afterwards passes its `client`, whose head must include the change. */
export async function submitChange<Value, Response extends ChangeResponse>(
  flags: ConnectionFlags,
  context: ProcessContext,
  change: Change<Value, Response> & { readonly client?: Client },
): Promise<Outcome<Response>> {
  const open = async (key: string | undefined) =>
    (await connect({ ...flags, 'api-key': key, tenant: undefined }, context)).client;
  // First, so that invalid trust settings leave the log unchanged.
  const client = change.client ?? (await open(readCredential(flags['api-key'], undefined).secret));
  const { response, verdict } = await applyChange(
    { client, send: (request) => apiRequest(flags, context, request), reconnect: open },
    change,
  );
  return {
    response,
    json: { ...response, verified: verdict.status === 'verified', verdict },
    text: describe(verdict, response.version),
    exitCode: flags.verify ? VERDICT_EXIT_CODES[verdict.status] : 0,
  };
}

function describe({ status, checks }: Verdict, version: number): string {
  if (status === 'verified') return `Verified: event ${version} records this change.`;
  const causes = checks.filter((check) => check.status !== 'verified').map(({ message }) => message);
  return `${UNVERIFIED} Verification ${status === 'failed' ? 'failed' : 'is incomplete'}: ${causes.join('; ')}.`;
}
