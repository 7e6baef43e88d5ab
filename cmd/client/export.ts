// qed client export: writes a part of the log to a file, which `qed client verify` checks offline.
import { closeSync, fsyncSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { renameDurably, temporaryPath } from '../../src/base/atomic-file.ts';
import { UNCHECKED } from '../../src/verify/checks.ts';
import { reasonOf } from '../../src/base/errors.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { replaceablePath } from '../cli/output-file.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect, connectionOptions, payloadOptions, tenantOptions } from './connect.ts';
import { filterOptions, ORDERS, readFilter } from './label-flags.ts';
import { MOMENT, readEndMoment, readMoment } from './range-flags.ts';
import { formatVerdict, verdictJson, exitWith } from './print.ts';

const options = {
  format: { choices: ['ndjson', 'csv'] as const, default: 'ndjson' as const, describe: 'Output format' },
  since: { type: 'string', default: '0', describe: `The first event: ${MOMENT}` },
  until: {
    type: 'string',
    describe: 'The last event; a date includes that day',
    defaultDescription: 'the newest',
  },
  output: { alias: 'o', type: 'string', describe: 'File to write', defaultDescription: 'standard output' },
  ...filterOptions,
  order: { choices: ORDERS, default: 'asc' as const, describe: 'Oldest (asc) or newest (desc) first' },
  ...tenantOptions,
  ...payloadOptions,
  ...connectionOptions,
} as const;

export const exportEvents: Command<typeof options> = {
  command: 'export',
  describe: 'Export a range, tenant or label for offline verification',
  options,
  examples: [
    ['$0 client export -o log.ndjson', 'the whole log, one event per line, with proofs'],
    [
      '$0 client export --format csv --since 2026-11-01 --until 2026-11-30 -o november.csv',
      'for a spreadsheet',
    ],
    ['$0 client export --tenant acme -o acme.ndjson', 'all events of one tenant'],
    ['$0 client verify november.csv --vkey "$VKEY"', 'verify it offline'],
  ],
  async run(flags, context) {
    if (flags.json && flags.output === undefined)
      throw usage('--json prints the verdict, so it requires --output');
    const from = readMoment(flags.since, '--since');
    const to = readEndMoment(flags.until, '--until');
    const { client, close } = await connect(flags, context);
    const output = openOutput(flags.output, context);
    try {
      let verdict = UNCHECKED;
      const parts = client.export({
        from,
        to,
        label: readFilter(flags),
        order: flags.order,
        format: flags.format,
        onVerdict: (soFar) => (verdict = soFar),
      });
      for await (const text of parts) output.write(text);
      await output.commit();
      exitWith(verdict, flags, context);
      if (flags.json) context.out(formatJson(verdictJson(verdict)));
      else context.err(formatVerdict(verdict));
    } finally {
      output.close();
      await close();
    }
  },
};

interface Output {
  readonly write: (text: string) => void;
  readonly commit: () => Promise<void>;
  readonly close: () => void;
}

/** Replaces a regular file only on `commit`, so that a failed export keeps an earlier one. */
function openOutput(path: string | undefined, context: ProcessContext): Output {
  if (path === undefined) {
    const write = (text: string): void => context.out(text.slice(0, -1));
    return { write, commit: () => Promise.resolve(), close: () => undefined };
  }
  const failure = (cause: unknown) =>
    usage(`--output: ${path} cannot be written: ${reasonOf(cause)}`, { cause });
  let file: number | undefined;
  let pending: { readonly from: string; readonly to: string } | undefined;

  function open(given: string): number {
    const to = replaceablePath(given);
    if (to === undefined) return openSync(given, 'w');
    const from = temporaryPath(to);
    const opened = openSync(from, 'wx', 0o600);
    pending = { from, to };
    return opened;
  }

  return {
    write(text) {
      try {
        // Unlike writeSync, this does not return after a partial write to a full disk.
        writeFileSync((file ??= open(path)), text);
      } catch (cause) {
        throw failure(cause);
      }
    },
    async commit() {
      if (file === undefined || !pending) return;
      try {
        fsyncSync(file);
        await renameDurably(pending.from, pending.to);
      } catch (cause) {
        throw failure(cause);
      }
    },
    close() {
      if (file !== undefined) closeSync(file);
      if (pending) rmSync(pending.from, { force: true });
    },
  };
}
