// qed archive copy: updates a verified backup of an archive.
import { type InferredOptionTypes } from 'yargs';
import { copyVerdict, describeEvents, withLost } from '../../src/server/archive/copy-verdict.ts';
import type { Reread } from '../../src/server/archive/copy/reread.ts';
import type { Silence } from '../../src/server/archive/silence.ts';
import { UNIT_MS } from '../../src/core/base/duration.ts';
import { type CheckResult, type Verdict } from '../../src/core/base/verdict.ts';
import { type Command } from '../cli/command.ts';
import { everyOptions, runOnceOrEvery } from '../cli/every/every.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { headOptions, readTrust, trustOption } from '../cli/trust-flag.ts';
import { openStoreAt } from './locations.ts';
import { printVerdict } from './print-verdict.ts';

const options = {
  from: { type: 'string', demandOption: true, describe: 'The archive: a directory or s3://bucket/prefix' },
  to: { type: 'string', demandOption: true, describe: 'The backup: an empty location or an earlier copy' },
  trust: { ...trustOption, demandOption: true },
  ...headOptions,
  ...everyOptions('backup'),
  'state-dir': { type: 'string', describe: 'With --every: directory for the result of the last run' },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
} as const;

export const copyCommand: Command<typeof options> = {
  command: 'copy',
  describe: 'Create or update a verified backup of an archive',
  options,
  epilogue:
    'Copies and verifies what has changed, rereads what it checked longest ago, and replaces damaged objects. ' +
    'The backup loses a payload only through a logged erasure or expiry. ' +
    'The copy is made, but incomplete, if the source belongs to a log on one machine that has not written it for a day.\n\n' +
    'Exit codes: 0 copied, 1 rejected, 2 incomplete, 64 usage error.',
  examples: [
    ['$0 archive copy --from s3://audit/log --to /mnt/backup --trust log.pub', 'once'],
    [
      '$0 archive copy --from s3://audit/log --to /mnt/backup --trust log.pub --every 1d --state-dir state',
      'every day',
    ],
  ],
  run(flags, context) {
    const subject = `${flags.from} to ${flags.to}`;
    return runOnceOrEvery({ name: 'backup', subject, run: (own) => copyOnce(flags, own) }, flags, context);
  },
};

async function copyOnce(
  flags: InferredOptionTypes<typeof options>,
  context: ProcessContext,
): Promise<Verdict> {
  const trust = readTrust(flags.trust);
  const { copyArchive } = await import('../../src/server/archive/copy/copy-archive.ts');
  const { findSilence, SILENCE_MS_MAX } = await import('../../src/server/archive/silence.ts');
  const { openStoredHeads } = await import('./stored-heads.ts');
  const heads = openStoredHeads(flags.from, trust, flags, context);
  const from = await openStoreAt(flags.from, '--from');
  const to = await openStoreAt(flags.to, '--to');
  context.defer(() => Promise.all([from.close(), to.close()]));
  const result = await copyArchive({
    from,
    to,
    trust,
    checkHistory: heads.check,
    now: context.now,
    onProgress: context.progress,
  });
  const silence = await findSilence(from, SILENCE_MS_MAX.backup);
  const { copied, deleted, locked } = result.objects;
  const skipped = result.skipped.map((name): CheckResult => ({
    name: 'checkpoints',
    status: 'incomplete',
    message: `${name} is corrupt, and could not be copied from ${from.name}. Run qed archive repair. If the object belongs to an earlier signing key, delete the object.`,
  }));
  const uncompared = [...heads.caveats(), ...result.uncompared];
  const verdict = copyVerdict({ ...result, uncompared }, 'payloads', [
    ...rereadCheck(result.reread, context.now()),
    ...skipped,
    ...silenceCheck(silence),
  ]);
  printVerdict(context, flags.json, verdict, {
    json: { archive: to.name, ...result, silence, payloads: withLost(result.payloads, result.lost) },
    uncompared: heads.caveats(),
    heading: `${to.name} holds ${describeEvents(result)} of ${result.checkpoint.split('\n')[0]!}; ${copied} objects copied, ${deleted} deleted`,
    footer: [
      locked > 0 && `Object Lock retains ${locked} replaced objects, which may hold erased payloads.`,
      silence?.kind === 'unknown' && `Not checked: ${silence.message}.`,
    ].filter((line) => line !== false),
  });
  return verdict;
}

/** The copy is made anyway, because an abandoned archive may be all that is left of the log. */
function silenceCheck(silence: Silence | undefined): CheckResult[] {
  if (silence?.kind !== 'too-long') return [];
  const message = `${silence.message}. If the log runs, it has moved its archive or cannot reach it, and this backup lacks the later events. Check --from and the store's address.`;
  return [{ name: 'source', status: 'incomplete', code: 'archive-silent', message }];
}

/** Empty for a first copy. */
function rereadCheck({ objects, of, bytes, damaged, oldestCheck }: Reread, now: number): CheckResult[] {
  if (of === 0) return [];
  const message = [
    `Reread ${objects} of ${of} earlier objects (${(bytes / 2 ** 20).toFixed(1)} MiB).`,
    oldestCheck === null
      ? 'Some objects have no recorded check yet.'
      : `The oldest check is ${formatAge(now - oldestCheck)} old.`,
    ...(damaged.length > 0
      ? [`ATTENTION: replaced damaged objects: ${damaged.length}. Check the storage.`]
      : []),
  ];
  return [{ name: 'objects', status: 'verified', message: message.join(' ') }];
}

function formatAge(ms: number): string {
  const [unit, unitMs] = [...UNIT_MS].find(([, length]) => ms >= 2 * length) ?? ['s', 1_000];
  return `${Math.ceil(ms / unitMs)}${unit}`;
}
