// qed archive clean: removes superseded partial tiles and abandoned temporary files.
import { print, type Command } from '../cli/command.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { openWritable } from './locations.ts';

const options = {
  from: { type: 'string', demandOption: true, describe: 'The archive: a directory or s3://bucket/prefix' },
  trust: { ...trustOption, demandOption: true },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
} as const;

export const clean: Command<typeof options> = {
  command: 'clean',
  describe: 'Remove obsolete partial tiles; safe while archivers are running',
  options,
  examples: [['$0 archive clean --from s3://backups/audit --trust log.pub', 'run periodically']],
  async run(flags, context) {
    const { log } = readTrust(flags.trust);
    const { cleanUp } = await import('../../src/archive/clean-up.ts');
    const files = await openWritable(flags.from, '--from', {});
    const removed = await cleanUp(files, log, context.now()).finally(() => files.close());
    print(context, flags.json, { removed }, `${removed} files removed`);
  },
};
