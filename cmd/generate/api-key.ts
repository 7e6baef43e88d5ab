// qed generate api-key: creates a local API key, which needs no running log.
import { hash } from 'node:crypto';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { parseKeyLine, readApiKeys } from '../../src/server/http-toolkit/auth.ts';
import { formatApiKey, KEY_RANDOM_BYTES } from '../../src/core/protocol/api-key.ts';
import { SCOPES } from '../../src/core/protocol/system-events/log-view.ts';
import { type Command } from '../cli/command.ts';
import { listOption, usage } from '../cli/flags.ts';

const options = {
  name: { type: 'string', demandOption: true, describe: 'Name of the API key' },
  scope: { ...listOption, demandOption: true, describe: `Scopes, comma-separated: ${SCOPES.join(', ')}` },
  out: { alias: 'o', type: 'string', default: './api_keys', describe: 'File to which its hash is added' },
} as const;

export const apiKey: Command<typeof options> = {
  command: 'api-key <name>',
  describe: 'Generate an API key for --api-keys-file, and print it once',
  options,
  examples: [['$0 generate api-key shop --scope application', 'then: qed start --api-keys-file api_keys']],
  epilogue: 'In a running log, qed key create makes an API key that all nodes accept at once.',
  hasVerdict: false,
  run({ name, scope, out }, context) {
    const random = context.random(KEY_RANDOM_BYTES);
    const secret = scope.join().includes('application')
      ? formatApiKey({ scopes: ['application'] }, random)
      : Buffer.from(random).toString('hex');
    const fields = [name, scope.join(), hash('sha256', secret)];
    const added = parseKeyLine(fields, 'cannot generate the API key');
    const exists = existsSync(out);
    if (exists && readApiKeys(out).some((key) => key.name === added.name))
      throw usage(`${out} already has an API key named ${name}`, {
        hint: 'Choose another name, or delete the line of that API key from the file.',
      });
    try {
      const separator = exists && /[^\n]$/.test(readFileSync(out, 'utf8')) ? '\n' : '';
      appendFileSync(out, `${separator}${fields.join(' ')}\n`, { mode: 0o600, flush: true });
    } catch (cause) {
      throw new QedError('key-file-failed', `cannot write to ${out}: ${reasonOf(cause)}`, { cause });
    }
    context.out(secret);
  },
};
