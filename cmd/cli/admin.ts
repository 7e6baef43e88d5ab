// Options and requests of the administrative commands, whose responses carry no proofs.
import { type Argv, type InferredOptionTypes } from 'yargs';
import { type z } from 'zod';
import { QedError } from '../../src/base/errors.ts';
import { fieldsOf } from '../../src/base/json.ts';
import { parseBoundCredential } from '../../src/client/bound-credential.ts';
import { classifyFailure } from '../../src/client/transport/classify-response.ts';
import { urlOf } from '../../src/http/listen.ts';
import { print } from './command.ts';
import { listOption, readCa, readSeconds, splitList } from './flags.ts';
import { type ProcessContext } from './process-context.ts';

export const adminOptions = {
  'api-key': { alias: 'k', type: 'string', describe: 'API key of an administrator; prefer QED_API_KEY' },
  json: { type: 'boolean', default: false, describe: 'Print one JSON document' },
  timeout: { type: 'number', default: 10, describe: 'Timeout in seconds' },
  insecure: { type: 'boolean', default: false, describe: 'Skip TLS certificate verification' },
  'tls-ca': { type: 'string', describe: 'CA certificates for the server, PEM' },
} as const;

export const mgmtOptions = {
  'mgmt-endpoint': {
    ...listOption,
    default: ['127.0.0.1:8700'],
    describe: 'Management addresses (host:port or URL), comma-separated and tried in order',
  },
  ...adminOptions,
} as const;

export const apiOptions = {
  endpoint: {
    alias: ['endpoints', 'e'],
    ...listOption,
    default: ['127.0.0.1:8800'],
    describe: 'API addresses (host:port or URL), comma-separated and tried in order',
  },
  ...adminOptions,
} as const;

/** Returns a function that tries each address in the given flag until one responds. */
export function requestVia<Flag extends string>(name: Flag, hint?: string) {
  const flag = `--${name}`;
  return async (
    flags: InferredOptionTypes<typeof adminOptions> & Readonly<Record<Flag, string | readonly string[]>>,
    context: ProcessContext,
    path: string,
    body?: unknown,
  ): Promise<unknown> => {
    context.hideArguments(`qed ${path.slice(1).split('?')[0]!}`);
    const ca = readCa(flags['tls-ca']);
    const isTls = ca !== undefined || flags.insecure;
    const urls = splitList(flags[name]).map((endpoint) => urlOf(endpoint, { flag, isTls }));
    const { requestManagement } = await import('../../src/http/management-client.ts');
    const settings = {
      apiKey: flags['api-key'] ? parseBoundCredential(flags['api-key']).secret : undefined,
      ca,
      hint,
      insecure: flags.insecure,
      timeoutMs: readSeconds(flags.timeout, '--timeout'),
    };
    let last: QedError | undefined;
    let maybeDone = false;
    for (const url of urls) {
      try {
        return (await requestManagement(url + path, body, settings)).json;
      } catch (error) {
        if (!(error instanceof QedError)) throw error;
        last = error;
        if (error.code !== 'unreachable' && error.code !== 'request-timeout') break;
        maybeDone ||= body !== undefined && classifyFailure(error.cause, url, false).maybeDone;
      }
    }
    throw maybeDone ? changeUnknown(last!) : last!;
  };
}

/** A change has no idempotency key, so a retry may conflict with its own first attempt. */
export function changeUnknown(error: QedError): QedError {
  const check = 'Check the current state before you repeat the command.';
  return new QedError('outcome-unknown', `${error.message}; the request may or may not have taken effect`, {
    cause: error,
    hint: error.hint === undefined ? check : `${error.hint} ${check}`,
  });
}

export const mgmtRequest = requestVia('mgmt-endpoint');
export const apiRequest = requestVia(
  'endpoint',
  'Check that the node is running and that this is its API address (--http-addr, port 8800 by default).',
);

export function parseResponse<Schema extends z.ZodType>(schema: Schema, json: unknown): z.output<Schema> {
  const parsed = schema.safeParse(json);
  if (parsed.success) return parsed.data;
  throw new QedError('server-failed', 'unexpected response: the server is not a qed node of this version');
}

export const UNVERIFIED = "This is the node's unverified report.";

/** Prints the result of a change that the command has no log key to confirm. */
export function printUnverified(context: ProcessContext, isJson: boolean, json: unknown, text: string): void {
  print(context, isJson, { ...fieldsOf(json), verified: false }, `${text}\n${UNVERIFIED}`);
}

export function withExitCodes(command: Argv): Argv {
  return command.epilogue('Exit codes: 0 success, 1 rejected, 2 incomplete, 64 usage error.');
}
