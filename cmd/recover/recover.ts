// qed recover: continues the log from one stopped node after a loss of quorum or of etcd's data.
import { VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import type { RecoveryReport } from '../../src/recovery/recover.ts';
import { commandAdder, print, type Command } from '../cli/command.ts';
import { hardenProcess } from '../cli/daemon.ts';
import { listOption, splitList, usage } from '../cli/flags.ts';
import { startOptions, readNodeOptions } from '../start/flags.ts';

const options = {
  'dry-run': { type: 'boolean', default: false, describe: 'Run the checks and report what this node holds' },
  'accept-data-loss': {
    type: 'boolean',
    default: false,
    describe: 'Recover, although events that never reached this node are lost and their versions are reused',
  },
  'skip-check': { ...listOption, describe: 'Comma-separated names of checks to skip, as in the report' },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
  // All of them, so that the node's configuration file can be used unchanged.
  ...startOptions,
} as const;

const recoverCommand: Command<typeof options> = {
  command: 'recover',
  describe: 'Continue the log from one stopped node after losing quorum or etcd',
  options,
  positional: (command) =>
    command
      .group(Object.keys(startOptions), 'As for qed start:')
      .epilogue(
        'Stop all nodes first. The node keeps its whole WAL and becomes the only member of a new cluster. ' +
          'Recovery is rejected if the archive, a mirror or a witness has a checkpoint that the node lacks. See docs/guides/recovery.md.\n\n' +
          'Exit codes: 0 all checks passed, 1 a check failed, 2 a check could not be completed, 64 usage error.',
      ),
  examples: [
    ['$0 recover --config qed.json --dry-run', 'on each survivor, to find the most recent one'],
    ['$0 recover --config qed.json --accept-data-loss', 'on that node only'],
  ],
  async run(flags, context) {
    hardenProcess('qed recover');
    if (!flags['dry-run'] && !flags['accept-data-loss'])
      throw usage('--dry-run or --accept-data-loss is required');
    const { recover } = await import('../../src/recovery/recover.ts');
    const nodeOptions = await readNodeOptions(flags);
    try {
      const report = await recover({
        ...nodeOptions,
        isDryRun: flags['dry-run'],
        skippedChecks: splitList(flags['skip-check']),
      });
      print(context, flags.json, report, formatReport(report));
      context.exit(VERDICT_EXIT_CODES[report.status]);
    } finally {
      await nodeOptions.archive?.files.close();
    }
  },
};

function formatReport(report: RecoveryReport): string {
  const { nodeId, last, size, time, pending, checks, skippedChecks } = report;
  const since = time === undefined ? '' : `, logged at ${new Date(time).toISOString()} or later`;
  return [
    `${nodeId}: term ${last.term}, index ${last.index}, ${size} entries` +
      (pending > 0 ? ` and up to ${pending} more in the WAL` : ''),
    ...checks.map(({ name, status, message }) => `  ${status.padEnd(10)} ${name}: ${message}`),
    ...skippedChecks.map((name) => `  skipped    ${name}`),
    ...(report.hasExternalCheck ? [] : ['Warning: no archive, mirror or witness was checked.']),
    `If this node lagged, acknowledged events may be missing: from version ${size} on${since}.`,
    nextStep(report),
  ].join('\n');
}

function nextStep({ status, checks, isRecovered, oldMembers }: RecoveryReport): string {
  if (status === 'failed')
    return 'Not recovered: this node is corrupt, or continuing from it would fork the log. See docs/guides/recovery.md.';
  if (checks.some((check) => check.status === 'incomplete' && !('isDeferred' in check)))
    return 'Not recovered: a check could not be completed. Fix the cause, or name it with --skip-check.';
  if (!isRecovered) return 'Dry run. To recover from this node, use --accept-data-loss instead of --dry-run.';
  const removed = oldMembers.length > 0 ? ` Removed members: ${oldMembers.join(', ')}.` : '';
  return `Recovered.${removed} Start this node with qed start, then the others with empty data directories or qed rebuild.`;
}

export const addRecover = commandAdder(recoverCommand);
