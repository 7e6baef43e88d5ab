// Options and output of the administrative commands, whose responses carry no proofs.
import { type InferredOptionTypes } from 'yargs';
import { type z } from 'zod';
import { fieldsOf } from '../../src/core/base/json.ts';
import { unexpectedResponse } from '../../src/client/admin/submit.ts';
import { urlOf } from '../../src/server/http-toolkit/listen.ts';
import { print } from './command.ts';
import { listOption, splitList } from './flags.ts';
import { type ProcessContext } from './process-context.ts';

export const adminOptions = {
  'api-key': { alias: 'k', type: 'string', describe: 'API key of an administrator; prefer QED_API_KEY' },
  json: { type: 'boolean', default: false, describe: 'Print one JSON document' },
  timeout: { type: 'string', default: '10s', describe: 'Timeout, such as 3s or 2m' },
  insecure: { type: 'boolean', default: false, describe: 'Skip TLS certificate verification' },
  'tls-ca': { type: 'string', describe: 'Additional CA certificates for the server, PEM' },
} as const;

export const mgmtOptions = {
  'mgmt-endpoint': {
    ...listOption,
    defaultDescription: '127.0.0.1:8700, unless QED_ENDPOINT is set',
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

/** A TLS option selects HTTPS for `host:port`. */
export function adminUrls<Flag extends string>(
  flags: InferredOptionTypes<typeof adminOptions> &
    Readonly<Record<NoInfer<Flag>, string | readonly string[]>>,
  name: Flag,
): string[] {
  const isTls = flags['tls-ca'] !== undefined || flags.insecure;
  return splitList(flags[name]).map((one) => urlOf(one, { flag: `--${name}`, isTls }));
}

export function parseResponse<Schema extends z.ZodType>(schema: Schema, json: unknown): z.output<Schema> {
  const parsed = schema.safeParse(json);
  if (parsed.success) return parsed.data;
  throw unexpectedResponse();
}

export const UNVERIFIED = "This is the node's unverified report.";

/** Prints the result of a change that the command has no public key to confirm. */
export function printUnverified(context: ProcessContext, isJson: boolean, json: unknown, text: string): void {
  print(context, isJson, { ...fieldsOf(json), verified: false }, `${text}\n${UNVERIFIED}`);
}

export const EXIT_CODES_HELP = 'Exit codes: 0 success, 1 rejected, 2 incomplete, 64 usage error.';
