// Sends the requests of all administrative commands, with failover, and with retries while a node
// starts or a leader is elected. A change has no idempotency key, so it is never repeated once it
// may have taken effect.
import { type InferredOptionTypes } from 'yargs';
import { z } from 'zod';
import { omitUndefined } from '../../src/core/base/options.ts';
import { QedError, connectionHint } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { openSession } from '../../src/client/client.ts';
import { get } from '../../src/core/verify/live/caller.ts';
import { type ApiRequest } from '../../src/client/transport/request-retry.ts';
import { proxyAwareTransport } from '../../src/server/http-toolkit/proxy-node.ts';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { adminUrls, parseResponse, type adminOptions, type mgmtOptions } from '../cli/admin.ts';
import { readCa, readSeconds, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { readTrust } from '../cli/trust-flag.ts';
import { readEndpoints, type ConnectionFlags } from './connect.ts';
import { withRetryNotice } from './retry-notice.ts';

type AdminFlags = InferredOptionTypes<typeof adminOptions> & Pick<ConnectionFlags, 'tenant'>;

const MGMT_HINT =
  'Check that the node is running and that this is its management address (--mgmt-addr, port 8700 by default). With TLS, use https://.';

interface Target {
  readonly endpoints: readonly string[];
  /** Shown if no endpoint is reachable. */
  readonly hint: string;
  /** Makes one attempt at the first endpoint. */
  readonly once?: boolean;
}

export async function sendAdminRequest(
  { endpoints, hint, once = false }: Target,
  flags: AdminFlags,
  context: ProcessContext,
  request: ApiRequest,
): Promise<unknown> {
  const timeoutMs = readSeconds(flags.timeout, '--timeout');
  // A deadline that has passed allows no retry, and leaves the attempt only `waitMs`.
  const [retryMs, waitMs] = once ? [0, timeoutMs] : [timeoutMs, request.waitMs ?? 0];
  const { transport, close } = proxyAwareTransport({ ca: readCa(flags['tls-ca']), insecure: flags.insecure });
  // A request that waits is slow by design. Scripts that use --json may treat stderr as a failure.
  const isQuiet = waitMs > 0 || (flags.json && !context.isTerminal);
  try {
    const { caller, now } = openSession({
      endpoints,
      transport: isQuiet
        ? transport
        : withRetryNotice(transport, { endpoints, timeoutMs, notify: context.err }),
      apiKey: flags['api-key'] === '' ? undefined : flags['api-key'],
      ...omitUndefined({ tenant: flags.tenant }),
      trust: 'none',
      discover: false,
      readFrom: 'stay',
      attemptMs: timeoutMs,
      ...context.network,
    });
    const isWrite = request.method === 'POST';
    // A change cannot fail over from a node that hangs, so a read selects one that responds.
    if (isWrite && endpoints.length > 1) await caller.call(get('/livez'), now() + retryMs);
    return await caller.callJson({ ...request, isWrite, atMostOnce: isWrite, waitMs }, now() + retryMs);
  } catch (error) {
    throw error instanceof QedError ? explain(error, hint) : error;
  } finally {
    await close();
  }
}

export const infoResponse = z.object({ origin: z.string(), vkey: z.string() });

/** The API addresses that the environment sets for other commands. */
export const configuredEndpoint = () => process.env['QED_ENDPOINT'] ?? process.env['QED_ENDPOINTS'];

/** The management address, without asking the node which log it serves. */
export function uncheckedMgmtTarget(
  flags: InferredOptionTypes<typeof mgmtOptions>,
  fallback = configuredEndpoint() === undefined ? '127.0.0.1:8700' : undefined,
): Target {
  const given = flags['mgmt-endpoint'] ?? fallback;
  if (!given)
    throw usage('--mgmt-endpoint must be given, because QED_ENDPOINT may name another log than the default');
  const endpoints = adminUrls({ ...flags, 'mgmt-endpoint': given }, 'mgmt-endpoint');
  return { endpoints, hint: MGMT_HINT };
}

/** Rejects a node that may belong to another log than the one that the environment names. */
export async function mgmtTarget(
  flags: InferredOptionTypes<typeof mgmtOptions>,
  context: ProcessContext,
  fallback?: string,
): Promise<Target> {
  const target = uncheckedMgmtTarget(flags, fallback);
  const variable = 'QED_TRUST' in process.env ? 'QED_TRUST' : 'QED_VKEY';
  const trust = process.env[variable];
  if (trust === undefined) return target;
  const { log, next = log } = readTrust(trust, variable);
  const { vkey } = parseResponse(infoResponse, await sendAdminRequest(target, flags, context, get('/info')));
  if (vkey === formatVkey(log) || vkey === formatVkey(next)) return target;
  throw usage(`${target.endpoints.join()} serves ${JSON.stringify(vkey)}, not the log of ${variable}`, {
    hint: `Correct --mgmt-endpoint or ${variable}.`,
  });
}

/** The problems of a node that will start without anyone's help. */
const startingReport = z.object({
  problems: z.tuple([z.object({ code: z.enum(['starting', 'archive-moving']) })]),
});
const START_POLL_MS = 500;

/**
 * Waits for as long as the node says that it is starting, which can take far longer than --timeout.
 * The next request reports any other state, and any failure.
 */
export async function waitForStart(
  flags: InferredOptionTypes<typeof mgmtOptions>,
  context: ProcessContext,
): Promise<void> {
  const target = { ...uncheckedMgmtTarget(flags), once: true };
  async function isStarting(): Promise<boolean> {
    const report = await sendAdminRequest(target, flags, context, { ...get('/health'), once: true }).catch(
      (error: unknown) => {
        if (!(error instanceof QedError)) throw error;
      },
    );
    return startingReport.safeParse(report).success;
  }
  if (!(await isStarting())) return;
  if (!flags.json || context.isTerminal) context.err('Waiting for the node to start.');
  do await sleep(START_POLL_MS);
  while (await isStarting());
}

export function apiRequest(
  flags: AdminFlags & Pick<ConnectionFlags, 'endpoint'>,
  context: ProcessContext,
  request: ApiRequest,
): Promise<unknown> {
  const hint =
    'Check that the node is running and that this is its API address (--http-addr, port 8800 by default). With TLS, use https://.';
  return sendAdminRequest({ endpoints: readEndpoints(flags.endpoint), hint }, flags, context, request);
}

/** The SDK's messages are about events, their idempotency key and the API address. */
function explain(error: QedError, hint: string): QedError {
  const { code, message, cause } = error;
  // Without a cause, the node itself reports that it cannot reach another.
  if (code === 'unreachable' && cause !== undefined)
    return new QedError(code, message, { cause, hint: connectionHint(cause) ?? hint });
  if (code !== 'outcome-unknown' || !(cause instanceof QedError)) return error;
  return new QedError(code, `${cause.message}; the request may or may not have taken effect`, {
    cause,
    hint: `${explain(cause, hint).hint ?? ''} Check the current state before you repeat the command.`.trim(),
  });
}
