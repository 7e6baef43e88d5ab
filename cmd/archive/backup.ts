// qed archive backup: manages named checkpoints in an archive, directly (--archive) or through a
// node.
import { type Argv, type InferredOptionTypes } from 'yargs';
import { z } from 'zod';
import type { Backup, BackupsOptions } from '../../src/archive/backups.ts';
import {
  openSource,
  openWritable,
  scopeOptions,
  locationOptions,
  writingOptions,
  readScope,
  waitForSource,
  type ScopeFlags,
} from './locations.ts';
import { openProgressBar } from '../cli/progress-bar.ts';
import { addCommand, print, type Command } from '../cli/command.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { readVkey, usage } from '../cli/flags.ts';
import { formatTable } from '../cli/table.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { mgmtRequest, mgmtOptions, parseResponse, UNVERIFIED } from '../cli/admin.ts';
import { sleep } from '../../src/base/sleep.ts';
import { copyVerdict } from '../../src/archive/copy-verdict.ts';
import { printVerdict } from './print-verdict.ts';
import { checkArchiveFormat } from '../../src/archive/format-file.ts';

const options = {
  archive: {
    alias: ['from', 'to'],
    type: 'string',
    describe: "Archive directory or s3://bucket/prefix; defaults to the node's archive",
  },
  vkey: { type: 'string', describe: 'With --archive: the vkey of the log, or a file with it' },
  ...mgmtOptions,
  ...locationOptions,
  ...writingOptions,
  timeout: { type: 'number', default: 600, describe: 'Node request timeout in seconds' },
} as const;
const verifyOptions = { ...options, ...scopeOptions } as const;
const createOptions = {
  ...verifyOptions,
  name: { type: 'string', describe: 'Name of the backup', defaultDescription: 'the time' },
  source: {
    type: 'string',
    default: 'http://127.0.0.1:8800',
    describe: 'With --archive: node URL or other archive that is copied first',
  },
} as const;

type Flags = InferredOptionTypes<typeof options>;

const backupResponse = z.object({ name: z.string(), events: z.int(), lastEventTime: z.string().nullable() });
const listResponse = z.object({ backups: z.array(backupResponse) });
const deleteResponse = z.object({ deleted: z.string() });
const payloadCounts = z.object({ present: z.int(), erased: z.int(), expired: z.int(), withheld: z.int() });
const createResponse = backupResponse.extend({ payloads: payloadCounts });
const verifyResponse = z.object({ events: z.int(), payloads: payloadCounts });
type BackupResponse = z.output<typeof backupResponse>;

const create: Command<typeof createOptions> = {
  command: 'create',
  describe: 'Archive everything published and save it as a named backup',
  options: createOptions,
  examples: [
    [
      '$0 archive backup create --name before-the-upgrade -k "$KEY"',
      'in the archive of the node at 127.0.0.1:8700',
    ],
    [
      '$0 archive backup create --to /mnt/nas/audit --vkey log.pub --source http://log:8800',
      'in any archive',
    ],
  ],
  async run(flags, context) {
    if (flags.archive === undefined && readScope(flags) !== 'payloads')
      throw usage('--no-events and --public-only require --to');
    const made =
      flags.archive === undefined
        ? parseResponse(createResponse, await mgmtRequest(flags, context, '/backups', { name: flags.name }))
        : await inArchive(flags, context, async (location) => {
            const { createBackup, defaultBackupName } = await import('../../src/archive/backups.ts');
            const { createArchiver } = await import('../../src/archive/archiver.ts');
            const source = await openSource(flags.source, '--source', location.log, flags, context.network);
            try {
              await waitForSource(source.source, location.log, context);
              const archiver = createArchiver({ ...location, ...source });
              const backup = await createBackup(
                location,
                archiver,
                flags.name ?? defaultBackupName(context.now()),
              );
              return { ...formatBackup(backup), payloads: backup.payloads };
            } finally {
              await source.close();
            }
          });
    printBackup(context, flags, made);
  },
};

const list: Command<typeof options> = {
  command: 'list',
  describe: 'List backups, oldest first',
  options,
  examples: [
    ['$0 archive backup list --from s3://backups/audit --vkey log.pub', 'without contacting a node'],
  ],
  async run(flags, context) {
    const backups =
      flags.archive === undefined
        ? parseResponse(listResponse, await mgmtRequest(flags, context, '/backups')).backups
        : await inArchive(flags, context, async (location) => {
            const { listBackups } = await import('../../src/archive/backups.ts');
            return (await listBackups(location)).map(formatBackup);
          });
    const rows = backups.map(({ name, events, lastEventTime }) => [name, `${events}`, lastEventTime ?? '']);
    print(context, flags.json, { backups }, formatTable([['BACKUP', 'EVENTS', 'LAST EVENT'], ...rows]));
  },
};

const remove: Command<typeof options> = {
  command: 'delete <name>',
  describe: 'Delete a backup; shared archive files are retained',
  options,
  positional: withName,
  examples: [['$0 archive backup delete before-the-upgrade -k "$KEY"', 'the name can then be reused']],
  async run(flags, context) {
    const name = nameIn(flags);
    if (flags.archive === undefined)
      parseResponse(
        deleteResponse,
        await mgmtRequest(flags, context, `/backups/${encodeURIComponent(name)}/delete`, {}),
      );
    else
      await inArchive(flags, context, async (location) =>
        (await import('../../src/archive/backups.ts')).deleteBackup(location, name),
      );
    print(context, flags.json, { deleted: name }, `backup ${name} is deleted`);
  },
};

const verify: Command<typeof verifyOptions> = {
  command: 'verify [name]',
  describe: 'Verify a backup, or the latest state, against its signed checkpoint',
  options: verifyOptions,
  positional: withName,
  examples: [
    ['$0 archive backup verify --from /mnt/nas/audit --vkey log.pub', 'the newest state'],
    ['$0 audit /mnt/nas/audit --vkey log.pub', 'also replay and verify the log itself'],
  ],
  async run(flags, context) {
    const name = flags['name'] === undefined ? undefined : nameIn(flags);
    if (flags.archive === undefined && name === undefined)
      throw usage('specify a backup name, or an archive with --from');
    const { events, payloads } =
      flags.archive === undefined
        ? parseResponse(
            verifyResponse,
            await mgmtRequest(flags, context, `/backups/${encodeURIComponent(name!)}/verify`, {}),
          )
        : await inArchive(flags, context, async (location) => {
            const { verifyBackup } = await import('../../src/archive/backups.ts');
            const bar = await openProgressBar(context, 'events');
            try {
              const { size, payloads } = await verifyBackup(location, name, bar.update);
              return { events: size, payloads };
            } finally {
              bar.stop();
            }
          });
    printBackup(context, flags, { name: name ?? null, events, payloads });
  },
};

const clean: Command<typeof options> = {
  command: 'clean',
  describe: 'Remove obsolete partial tiles; safe while archivers are running',
  options,
  examples: [['$0 archive backup clean --from s3://backups/audit --vkey log.pub', 'run periodically']],
  async run(flags, context) {
    if (flags.archive === undefined) throw usage('--from is required');
    const removed = await inArchive(flags, context, async (location) => {
      const { cleanUp } = await import('../../src/archive/backups.ts');
      return cleanUp(location, context.now());
    });
    print(context, flags.json, { removed }, `${removed} files removed`);
  },
};

export function addBackup(archive: Argv, context: ProcessContext): Argv {
  return archive.command('backup', 'Create, list, verify and delete backups', (command) => {
    for (const add of [create, list, remove, verify, clean] as const)
      addCommand(command, add as Command<typeof options>, context);
    return command
      .demandCommand(1)
      .epilogue('Exit codes: 0 success, 1 rejected, 2 incomplete, 64 usage error.');
  });
}

function printBackup(
  context: ProcessContext,
  flags: InferredOptionTypes<typeof verifyOptions>,
  backup: z.output<typeof verifyResponse> & { readonly name: string | null },
): void {
  const { name, events, payloads } = backup;
  const subject = name === null ? "the archive's checkpoint" : `backup ${name}`;
  const verdict = copyVerdict({ from: 0, size: events, payloads, name }, readScope(flags));
  const heading = `${subject}: ${events} events, ${payloads.present} payloads`;
  if (flags.archive !== undefined) {
    // With the log key, a store can sign a private fork, such as one that justifies a tombstone.
    const notChecked = [
      ...verdict.notChecked,
      'whether other readers see the same log: use qed audit --compare',
    ];
    printVerdict(context, flags.json, { ...verdict, notChecked }, { json: backup, heading });
    return;
  }
  const lines = [
    heading,
    ...verdict.checks.flatMap(({ status, message }) =>
      status === 'verified' ? [] : `Incomplete: ${message}`,
    ),
    `${UNVERIFIED} To check it, run qed archive backup verify ${name} with --from and --vkey.`,
  ];
  // The node's report is unsigned, so this command has verified nothing.
  context.exit(EXIT_INCOMPLETE);
  print(context, flags.json, { ...backup, verified: false }, lines.join('\n'));
}

function withName(command: Argv): Argv {
  return command.positional('name', { type: 'string', describe: 'Name of the backup' });
}

function nameIn(flags: Readonly<Record<string, unknown>>): string {
  const { name } = flags;
  if (typeof name === 'string') return name;
  throw usage('a backup name is required');
}

async function inArchive<Result>(
  flags: Flags & ScopeFlags,
  context: ProcessContext,
  work: (location: BackupsOptions) => Promise<Result>,
): Promise<Result> {
  context.hideArguments('qed archive backup');
  if (flags.vkey === undefined)
    throw usage('--vkey must be given', {
      hint: "Pass the log's vkey or key file. Use log.vkey from the archive only if all of its writers are trusted.",
    });
  const known = readVkey(flags.vkey);
  const { resolveCurrentKey } = await import('../../src/archive/rotations.ts');
  const { nativeHash: hash } = await import('../../src/crypto/hash-node.ts');
  const files = await openWritable(flags.archive ?? '', '--archive', flags);
  try {
    await checkArchiveFormat(files);
    return await work({
      files,
      log: await resolveCurrentKey(files, known),
      hash,
      scope: readScope(flags),
      now: context.now,
      sleep: context.network?.sleep ?? sleep,
    });
  } finally {
    await files.close();
  }
}

function formatBackup({ name, size, time }: Backup): BackupResponse {
  return { name, events: size, lastEventTime: time === undefined ? null : new Date(time).toISOString() };
}
