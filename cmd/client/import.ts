// qed import: appends the records of log files and exports.
import { hash } from 'node:crypto';
import { join, resolve } from 'node:path';
import { makeDirectorySync } from '../../src/base/make-directory.ts';
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { RECORD_FORMATS } from '../../src/ingest/split.ts';
import { listFiles } from './import/list-files.ts';
import { type SkipReason } from './import/read-export.ts';
import { readEvents } from './import/read-records.ts';
import { RuleSuggester } from './import/suggest-rules.ts';
import { type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type ConnectionFlags } from './connect.ts';
import { readRuleHistory } from './setting-history.ts';
import { bulkOptions, runBulk } from './run-bulk.ts';

const options = {
  files: { type: 'string', array: true, describe: 'Files and directories; otherwise standard input' },
  format: {
    choices: [...RECORD_FORMATS, 'export'],
    default: RECORD_FORMATS[0],
    describe: 'Record format; an export keeps its tenants and labels',
  },
  ...bulkOptions,
} as const;

export const importFiles: Command<typeof options> = {
  command: 'import [files..]',
  describe: 'Add the records of log files or exports',
  options,
  examples: [
    ['$0 import AWSLogs/ audit.log.gz', 'JSON, NDJSON or text, optionally gzipped'],
    ['$0 import AWSLogs/ audit.log.gz --resume', 'resume after a failure'],
    ['journalctl -o json | $0 import', 'read from a pipe'],
  ],
  async run(flags, context) {
    const { files: names = [], format, endpoint, tenant } = flags;
    const paths = names.join() === '-' ? [] : names.map((name) => resolve(name));
    const isPipe = paths.length === 0;
    if (isPipe && context.isStdinTerminal) throw usage('no input: specify files or use standard input');
    const progressPath =
      flags['progress-file'] ??
      (isPipe ? undefined : defaultProgress(context.configHome, [paths, endpoint, tenant]));
    const files = listFiles(paths).filter(({ path }) => path !== resolve(progressPath ?? ''));
    const skipped = { system: 0, erased: 0, expired: 0, missing: 0, labels: 0 };
    const onSkip = (reason: SkipReason): void => void (skipped[reason] += 1);
    const suggester = new RuleSuggester();
    await runBulk(flags, context, {
      files: isPipe ? undefined : files,
      progressPath,
      async *split(parts, name) {
        for await (const event of readEvents(name, parts, { format, onSkip })) {
          suggester.add(event.payload);
          yield event;
        }
      },
      skipped,
    });
    const rules = suggester.result();
    if (rules !== undefined && flags['send-events'] && !flags.json && (await lacksRules(flags, context)))
      context.err(
        `Hint: these records fit qed rules set ${rules}${tenant === undefined ? '' : ' --tenant NAME'}`,
      );
  },
};

/** False if unknown, as with an append-only key: `rules set` would replace existing rules. */
async function lacksRules(flags: ConnectionFlags, context: ProcessContext): Promise<boolean> {
  try {
    const { history } = await readRuleHistory({ ...flags, forget: false }, context);
    return history.length === 0;
  } catch (error) {
    if (error instanceof QedError && error.kind !== 'verification') return false;
    throw error;
  }
}

/** Not next to the input, because log directories are often read-only. */
function defaultProgress(configHome: string, run: readonly unknown[]): string {
  const directory = join(configHome, 'qed', 'imports');
  try {
    makeDirectorySync(directory);
  } catch (error) {
    throw usage(`cannot create ${directory}: ${reasonOf(error)}`, { hint: 'Specify --progress-file.' });
  }
  return join(directory, `${hash('sha256', JSON.stringify(run)).slice(0, 32)}.json`);
}
