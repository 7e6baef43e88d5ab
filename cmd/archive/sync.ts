// qed archive sync: writes the log of a node as plain files, to a directory or an object store.
import type { Archived, Archiver } from '../../src/archive/archiver.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Command } from '../cli/command.ts';
import { openProgressBar } from '../cli/progress-bar.ts';
import { readSeconds, usage } from '../cli/flags.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { waitForShutdown } from '../cli/daemon.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import {
  localVkey,
  openSource,
  openWritable,
  scopeOptions,
  locationOptions,
  writingOptions,
  readScope,
} from './locations.ts';
import { copyVerdict } from '../../src/archive/copy-verdict.ts';
import { printVerdict } from './print-verdict.ts';

const options = {
  from: {
    type: 'string',
    default: 'http://127.0.0.1:8800',
    describe: 'Source: comma-separated node URLs, or another archive',
  },
  to: { type: 'string', describe: 'Destination: a directory or s3://bucket/prefix' },
  trust: { ...trustOption, describe: `${trustOption.describe}; required unless --from is a local node` },
  ...scopeOptions,
  follow: { type: 'boolean', default: false, describe: 'Keep archiving until interrupted' },
  every: { type: 'number', default: 5, describe: 'With --follow: seconds between archive runs' },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
  ...locationOptions,
  ...writingOptions,
} as const;

export const sync: Command<typeof options> = {
  command: ['sync', '$0'],
  describe: 'Copy the log to an archive of static files',
  options,
  positional: (command) =>
    command.epilogue(
      'Each file is verified against a signed checkpoint before it is written. Object store credentials come from the standard ' +
        'AWS sources: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE in ~/.aws. Set AWS_ENDPOINT_URL for other S3-compatible stores.\n\n' +
        'Exit codes: 0 success, 1 rejected, 2 incomplete, 64 usage error.',
    ),
  examples: [
    [
      '$0 archive sync --to /mnt/nas/audit --trust qed-data/log_key.pem.pub',
      'archive everything published so far',
    ],
    ['$0 archive sync --to s3://backups/audit --trust log.pub --follow', 'archive continuously'],
  ],
  async run(flags, context) {
    context.hideArguments('qed archive sync');
    if (flags.to === undefined) throw usage('--to is missing: a directory, or s3://bucket/prefix');
    const log =
      flags.trust === undefined ? await localVkey(flags.from, flags, context) : readTrust(flags.trust).log;
    const everyMs = readSeconds(flags.every, '--every', 0.1);
    const { createArchiver } = await import('../../src/archive/archiver.ts');
    const { waitForArchiver } = await import('../../src/archive/largest-checkpoint.ts');
    const { nativeHash: hash } = await import('../../src/crypto/hash-node.ts');
    const files = await openWritable(flags.to, '--to', flags);
    const source = await openSource(flags.from, '--from', log, flags, context.network);
    const bar = await openProgressBar(context, 'events');
    const onProgress = ({ events, of }: { readonly events: number; readonly of: number }): void =>
      bar.update(events, of);
    const scope = readScope(flags);
    const archiver = createArchiver({
      ...source,
      files,
      log,
      hash,
      scope,
      onProgress,
      now: context.now,
      isContinuous: flags.follow,
    });
    try {
      await waitForArchiver(source.source, log, context.network?.sleep);
      const archived = await archiver.advance();
      bar.stop();
      if (archived) {
        const { from, size, note, payloads } = archived;
        printVerdict(context, flags.json, copyVerdict(archived, scope), {
          json: { archive: files.name, from, size, payloads, checkpoint: note },
          heading: `${describeStep(archived)}: ${files.name} holds ${size} events of ${log.name}`,
        });
      } else if (flags.follow) context.err(`waiting for the first event of ${flags.from}`);
      else throw new QedError('log-empty', `cannot archive ${flags.from}: it has no checkpoint or no events`);
      if (!flags.follow) return;
      await follow(archiver, everyMs, context);
      // The verdict of the first sync is out of date.
      context.exit(0);
    } finally {
      bar.stop();
      await Promise.all([source.close(), files.close()]);
    }
  },
};

function describeStep({ from, size, payloads }: Archived): string {
  const withheld = payloads.withheld > 0 ? ` (${payloads.withheld} withheld)` : '';
  return `${size - from} events and ${payloads.present} payloads archived${withheld}`;
}

async function follow(archiver: Archiver, everyMs: number, context: ProcessContext): Promise<void> {
  const { startSyncLoop } = await import('../../src/archive/sync-loop.ts');
  let rejection: QedError | undefined;
  let end = (): void => undefined;
  const rejected = new Promise<void>((resolve) => (end = resolve));
  const syncLoop = startSyncLoop({
    archiver,
    everyMs,
    onArchived: (archived) => context.err(`${describeStep(archived)}, ${archived.size} events in all`),
    onShortfall: (shortfall) => context.err(`incomplete: ${shortfall}`),
    onFailure(error) {
      if (!(error instanceof QedError) || error.kind !== 'unavailable') {
        rejection =
          error instanceof QedError ? error : new QedError('bug', `internal error: ${String(error)}`);
        end();
      } else context.err(`${error.message}; retrying`);
    },
  });
  await Promise.race([waitForShutdown(), rejected]);
  await syncLoop.close();
  if (rejection) throw rejection;
}
