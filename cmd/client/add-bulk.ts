// qed client add-bulk: appends the lines of a file in order, and resumes interrupted runs.
import { statSync } from 'node:fs';
import { readLines } from './bulk-append/split-lines.ts';
import { type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { bulkOptions, runBulk } from './run-bulk.ts';

const options = {
  file: { type: 'string', describe: 'File with an event on each line; otherwise standard input' },
  ...bulkOptions,
} as const;

export const addBulk: Command<typeof options> = {
  command: 'add-bulk',
  describe: 'Add events in bulk, one per line',
  options,
  examples: [
    ['$0 client add-bulk --file events.txt -k "$KEY"', 'each line of the file is an event'],
    ['$0 client add-bulk --file events.txt --resume', 'resume after a failure'],
    ['journalctl -o json | $0 client add-bulk', 'read from a pipe'],
  ],
  async run(flags, context) {
    const { file = '-', 'progress-file': progressPath } = flags;
    if (file === '-') {
      if (context.isStdinTerminal) throw usage('no input: use --file or standard input');
      return runBulk(flags, context, { files: undefined, progressPath, split: readLines });
    }
    const stat = statSync(file, { throwIfNoEntry: false });
    if (stat?.isFile() !== true) throw usage(`--file: there is no file ${file}`);
    return runBulk(flags, context, {
      files: [{ path: file, bytes: stat.size }],
      progressPath: progressPath ?? `${file}.qed-progress`,
      split: readLines,
    });
  },
};
