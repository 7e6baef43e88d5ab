// qed client export: writes a part of the log to a file, which `qed client verify` checks offline.
import { UNCHECKED } from '../../src/verify/checks.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { writeOutputParts } from '../cli/output-file.ts';
import { connect, connectionOptions, payloadOptions, tenantOptions } from './connect.ts';
import { filterOptions, ORDERS, readFilter } from './label-flags.ts';
import { MOMENT, readEndMoment, readMoment } from './range-flags.ts';
import { formatVerdict, verdictJson, exitWith } from './print.ts';

const options = {
  format: {
    choices: ['ndjson', 'csv'] as const,
    default: 'ndjson' as const,
    describe: 'Output format; CSV carries no proof',
  },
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
    ['$0 client export -o log.ndjson', 'the whole log, with proofs'],
    [
      '$0 client export --format csv --since 2026-11-01 --until 2026-11-30 -o november.csv',
      'for a spreadsheet',
    ],
    ['$0 client export --tenant acme -o acme.ndjson', 'all events of one tenant'],
    ['$0 client verify log.ndjson --trust "$VKEY"', 'verify it offline'],
  ],
  async run(flags, context) {
    if (flags.json && flags.output === undefined)
      throw usage('--json prints the verdict, so it requires --output');
    const from = readMoment(flags.since, '--since');
    const to = readEndMoment(flags.until, '--until');
    const { client, close } = await connect(flags, context);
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
      if (flags.output === undefined) for await (const text of parts) context.out(text.slice(0, -1));
      else await writeOutputParts(flags.output, '--output', parts);
      exitWith(verdict, flags, context);
      if (flags.json) context.out(formatJson(verdictJson(verdict)));
      else context.err(formatVerdict(verdict));
    } finally {
      await close();
    }
  },
};
