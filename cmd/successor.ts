// qed successor: creates the successor of a closed log.
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type InferredOptionTypes } from 'yargs';
import type { LogEnd } from '../src/protocol/proofs/succession.ts';
import type { FinalConfig } from '../src/features/closing/final-config.ts';
import type { Files } from '../src/storage/archive-files.ts';
import { QedError } from '../src/base/errors.ts';
import type { Verifier } from '../src/crypto/vkey.ts';
import { openFiles, openWritable, locationOptions, writingOptions } from './archive/locations.ts';
import { commandAdder, print, type Command } from './cli/command.ts';
import { readVkey, splitList, usage } from './cli/flags.ts';
import { type ProcessContext } from './cli/process-context.ts';
import { withExitCodes } from './cli/admin.ts';
import { readPassphrase } from './cli/passphrase.ts';

const options = {
  from: {
    type: 'string',
    demandOption: true,
    describe: 'Node URLs or archive of the old log; a majority of the sources must agree',
  },
  vkey: { type: 'string', demandOption: true, describe: 'Verifier key or key file of the old log' },
  'private-key': {
    alias: 'y',
    type: 'string',
    demandOption: true,
    describe: 'Private key of the designated successor',
  },
  path: { alias: 'p', type: 'string', demandOption: true, describe: 'Data directory of the new log' },
  'node-id': { type: 'string', describe: 'Name of the first node of the new log, as for qed start' },
  'store-events': {
    type: 'boolean',
    describe: 'Store payloads, the default; disable with --no-store-events',
  },
  'lost-key': {
    type: 'string',
    describe:
      'Private key of an old log that cannot be closed because signed events were lost. Used to designate the successor in its archive; rotated keys are read from the same directory',
  },
  origin: { type: 'string', describe: 'With --lost-key: the name of the new log' },
  'accept-data-loss': {
    type: 'boolean',
    default: false,
    describe:
      'Proceed although the old log is known to have signed entries that the successor does not cover',
  },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
  ...locationOptions,
  ...writingOptions,
} as const;
type Flags = InferredOptionTypes<typeof options>;

const successor: Command<typeof options> = {
  command: 'successor',
  describe: 'Create the successor of a closed log',
  options,
  positional: (command) =>
    withExitCodes(command).epilogue(
      'The successor takes over the tenant secret, logged keys, retention policies and label rules. ' +
        'Reading them from a node needs an API key with the scope read. To resume after an interruption, repeat the command. ' +
        'To run the successor on etcd, add --move-log to its first start.',
    ),
  examples: [
    [
      '$0 successor --from http://log-2026:8800 --vkey 2026.pem.pub -y 2027.pem -p ./2027',
      'after qed close --successor 2027.pem.pub',
    ],
    [
      '$0 successor --from s3://backups/2026 --vkey 2026.pem.pub -y 2027.pem -p ./2027',
      'from the archive, if no node remains',
    ],
  ],
  async run(flags, context) {
    context.hideArguments('qed successor');
    const old = readVkey(flags.vkey);
    const { createSuccessor } = await import('../src/features/closing/create-successor.ts');
    const end = await (flags['lost-key'] === undefined
      ? findEnd(flags, old, context)
      : designateAfterLoss(flags, old));
    const { config, missing, hasCorruptCheckpoint } = await readOldLog(flags, old, end, context);
    const keyPath = flags['private-key'];
    const path = resolve(flags.path);
    await createSuccessor({
      old,
      end,
      config,
      keyPath,
      passphrase: readPassphrase(),
      path,
      nodeId: flags['node-id'],
      storeEvents: flags['store-events'],
      now: context.now,
    });
    const { formatVkey } = await import('../src/crypto/vkey.ts');
    const vkey = end.successor && formatVkey(end.successor);
    const lines = [
      `${path} holds the log ${vkey}`,
      `It continues after ${end.size} entries of ${old.name}.`,
      ...(missing > 0
        ? [
            `ATTENTION: the old log has signed ${missing} more, which the successor does not cover. Repeat any holds, erasures and revocations among them.`,
          ]
        : []),
      ...(hasCorruptCheckpoint
        ? [
            'ATTENTION: the file next or a backup in the archive is corrupt, so the old log may have signed more. Repeat any later holds, erasures and revocations.',
          ]
        : []),
      `Start it: qed start --path ${flags.path} --private-key ${keyPath}`,
    ];
    print(
      context,
      flags.json,
      { vkey, path, oldSize: end.size, missing, hasCorruptCheckpoint },
      lines.join('\n'),
    );
  },
};

async function findEnd(flags: Flags, old: Verifier, { network }: ProcessContext): Promise<LogEnd> {
  const { majorityClosure } = await import('../src/archive/successor-file.ts');
  const targets = splitList(flags.from);
  const locations: Files[] = [];
  try {
    for (const target of targets) locations.push(await openFiles(target, '--from', flags, network));
    const end = await majorityClosure(locations, old);
    if (end) return end;
    throw new QedError('not-found', `${old.name} is not closed, according to ${flags.from}`, {
      hint: 'Close it first with qed close. An archive may lag by a few seconds.',
    });
  } finally {
    await Promise.all(locations.map((files) => files.close()));
  }
}

interface OldLog {
  readonly config: FinalConfig;
  /** Entries after the end that the old log is known to have signed. */
  readonly missing: number;
  readonly hasCorruptCheckpoint: boolean;
}

/**
 * One source suffices for the configuration, which is verified against the final root. After a
 * loss all must be readable, because any of them may know of lost entries.
 */
async function readOldLog(
  flags: Flags,
  old: Verifier,
  end: LogEnd,
  { network }: ProcessContext,
): Promise<OldLog> {
  const { checkLoss } = await import('../src/features/closing/create-successor.ts');
  const { openPrivateReaders } = await import('../src/archive/private-reader.ts');
  const { nativeHash: hash } = await import('../src/crypto/hash-node.ts');
  const { readFinalConfig } = await import('../src/features/closing/final-config.ts');
  const { checkEnd } = await import('../src/archive/successor-file.ts');
  const { openTree } = await import('../src/replay/tile-reader.ts');
  let failure: unknown;
  let config: FinalConfig | undefined;
  let [missing, hasCorruptCheckpoint] = [0, false];
  for (const target of splitList(flags.from)) {
    const files = await openFiles(target, '--from', flags, network);
    try {
      if (end.closedAt === null) {
        const pending = await checkLoss(files, old, end.size, flags['accept-data-loss']);
        missing = Math.max(missing, pending.size - end.size);
        hasCorruptCheckpoint ||= pending.isCorrupt === true;
      }
      config ??= await openTree({ files, hash, checkpoint: end })
        .then(async (tree) => {
          await checkEnd(files, end, tree);
          return readFinalConfig(tree, openPrivateReaders(files).headers);
        })
        .catch((error: unknown) => void (failure ??= error));
    } finally {
      await files.close();
    }
  }
  if (!config) throw failure;
  return { config, missing, hasCorruptCheckpoint };
}

async function designateAfterLoss(flags: Flags, old: Verifier): Promise<LogEnd> {
  const { recordSuccessorAfterLoss } = await import('../src/features/closing/create-successor.ts');
  const { createLogSigner } = await import('../src/crypto/signer.ts');
  const { readPrivateKey } = await import('../src/crypto/keys.ts');
  const { keyFilesAt } = await import('../src/node/signing-keys.ts');
  const { SUCCESSOR } = await import('../src/archive/successor-file.ts');
  const { origin, 'lost-key': oldKey, 'private-key': newKey } = flags;
  if (origin === undefined || oldKey === undefined)
    throw usage('--origin is missing: the name of the new log');
  const passphrase = readPassphrase();
  const files = await openWritable(flags.from, '--from', flags);
  try {
    // Naming the successor is final, and a surviving node could no longer be recovered.
    if (existsSync(join(flags.path, 'db')) && !(await files.get(SUCCESSOR)))
      throw new QedError('node-mismatch', `${flags.path} already contains node data`, {
        hint: 'Pass an empty directory as --path. Nothing was modified.',
      });
    const { verifier: successor } = createLogSigner(origin, readPrivateKey(newKey, passphrase));
    return await recordSuccessorAfterLoss({
      files,
      old,
      oldKeys: keyFilesAt(oldKey, passphrase).read().keys,
      successor,
      acceptsDataLoss: flags['accept-data-loss'],
    });
  } finally {
    await files.close();
  }
}

export const addSuccessor = commandAdder(successor);
