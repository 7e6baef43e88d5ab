// qed import: appends the records of log files and exports.
import { hash } from 'node:crypto';
import { join, resolve } from 'node:path';
import { createReadStream, existsSync } from 'node:fs';
import { Readable } from 'node:stream';
import { type InferredOptionTypes } from 'yargs';
import { makeDirectorySync } from '../../src/core/base/make-directory.ts';
import { describeVersions } from '../../src/core/base/describe-versions.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { RECORD_FORMATS } from '../../src/server/ingest/split.ts';
import { type LabelRule } from '../../src/core/protocol/label-rules/rule.ts';
import { UndatedCounter, type Undated } from '../../src/core/search/undated.ts';
import { type InputFile, listFiles } from '../../src/delivery/import/list-files.ts';
import { type SkipReason } from '../../src/delivery/import/read-export.ts';
import { readEvents } from '../../src/delivery/import/read-records.ts';
import { RuleSuggester } from '../../src/delivery/import/suggest-rules.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { onStopSignal, type ProcessContext } from '../cli/process-context.ts';
import { connect, connectionOptions, sendOptions, tenantOptions } from './connect.ts';
import { readRuleHistory } from './setting-history.ts';
import { type BulkResult } from '../../src/delivery/import/append-lines.ts';
import { importEvents, openProgress } from '../../src/delivery/import/import-events.ts';
import { BATCH_EVENTS_MAX } from '../../src/core/protocol/limits.ts';
import { formatSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { openEventReader, untilStopped, type InputEvent } from '../../src/delivery/import/stream-input.ts';
import {
  digestFields,
  exitWith,
  printFields,
  reportVerdict,
  verboseOption,
  verdictJson,
  notCheckedClauses,
} from './print.ts';
import { counted } from './print-events.ts';
import { waitOutOutages } from '../../src/delivery/import/wait-out.ts';
import { dateRuleCommand } from '../rules/date-advice.ts';
import { type Brief } from '../../src/core/base/verdict.ts';

const { default: TIMEOUT, ...timeoutOption } = connectionOptions.timeout;

const options = {
  files: { type: 'string', array: true, describe: 'Files and directories; otherwise standard input' },
  format: {
    choices: [...RECORD_FORMATS, 'export'],
    default: RECORD_FORMATS[0],
    describe: 'Record format; an export keeps its tenants and labels',
  },
  chunk: { type: 'number', default: 1000, describe: 'Maximum events per request' },
  resume: { type: 'boolean', default: false, describe: 'Resume an interrupted run' },
  resend: {
    type: 'boolean',
    default: false,
    describe: 'With --resume: repeat a request of unknown outcome, even if that may duplicate it',
  },
  'progress-file': {
    type: 'string',
    describe: 'File that records progress',
    defaultDescription: 'in ~/.config/qed/imports',
  },
  ...sendOptions,
  ...verboseOption,
  ...connectionOptions,
  timeout: { ...timeoutOption, defaultDescription: `${TIMEOUT}; standard input waits out any outage` },
  ...tenantOptions,
} as const;
type Flags = InferredOptionTypes<typeof options> & { readonly timeout: string };

export const importFiles: Command<typeof options> = {
  command: 'import [files..]',
  describe: SUMMARIES.import,
  options,
  examples: [
    ['$0 import AWSLogs/ audit.log.gz', 'JSON, NDJSON or text, optionally gzipped'],
    ['$0 import AWSLogs/ audit.log.gz --resume', 'resume after a failure'],
    ['journalctl -o json | $0 import', 'read from a pipe'],
  ],
  async run(given, context) {
    const flags = { ...given, timeout: given.timeout ?? TIMEOUT };
    const { files: names = [], format, endpoint, tenant } = flags;
    const paths = names.join() === '-' ? [] : names.map((name) => resolve(name));
    const isPipe = paths.length === 0;
    if (isPipe && context.isStdinTerminal) throw usage('no input: specify files or use standard input');
    const progressPath =
      flags['progress-file'] ??
      (isPipe ? undefined : defaultProgress(context.configHome, [paths, endpoint, tenant]));
    const files = listFiles(paths).filter(({ path }) => path !== resolve(progressPath ?? ''));
    if (format === 'auto' && !flags.json) reportCsv(files, context);
    const skipped = { system: 0, erased: 0, expired: 0, missing: 0, labels: 0 };
    const onSkip = (reason: SkipReason): void => void (skipped[reason] += 1);
    const suggester = new RuleSuggester();
    const undated = new UndatedCounter(context.now());
    await runBulk(flags, context, {
      files: isPipe ? undefined : files,
      progressPath,
      waitsOutOutages: isPipe && given.timeout === undefined,
      async *split(parts, name) {
        for await (const event of readEvents(name, parts, { format, onSkip, isFile: !isPipe })) {
          suggester.add(event.payload);
          // The rows of an export can belong to tenants with other rules.
          if (event.tenant === undefined) undated.add(event.payload);
          yield event;
        }
      },
      skipped,
    });
    if (!flags['send-payloads'] || flags.json) return;
    const history = await knownRules(flags, context);
    reportUndated(undated.result(history?.at(-1)?.rules ?? []), history, flags, context);
    const rules = suggester.result();
    // `rules set` would replace existing rules.
    if (rules !== undefined && history?.length === 0)
      context.err(
        `Hint: to index further records like these, run qed rules set ${rules}${tenant === undefined ? '' : ' --tenant NAME'}`,
      );
  },
};

interface BulkInput {
  /** Undefined for standard input. */
  readonly files: readonly InputFile[] | undefined;
  readonly progressPath: string | undefined;
  readonly waitsOutOutages: boolean;
  readonly split: (parts: AsyncIterable<Uint8Array>, name: string) => AsyncIterable<InputEvent>;
  /** The export rows that `split` has skipped so far. */
  readonly skipped: Readonly<Record<SkipReason, number>>;
}

async function runBulk(flags: Flags, context: ProcessContext, source: BulkInput): Promise<void> {
  const chunkEvents = readChunkEvents(flags.chunk);
  const stopping = new AbortController();
  const stop = (): void => stopping.abort();
  const sendPayloads = flags['send-payloads'];
  const before = openProgress(source.progressPath, flags.resume, sendPayloads);
  const waitOut = source.waitsOutOutages
    ? waitOutOutages(stopping.signal, context.err, context.network?.sleep)
    : undefined;
  const open = () => connect(flags, context, { sendPayloads });
  const { client } = await (waitOut ? waitOut(open) : open());
  const reader = openEventReader(readInput(source, context, stopping.signal));
  // A file can be read again, but lines taken from a pipe exist only in this process.
  const removeListeners = source.files ? undefined : onStopSignal(stop, { forcedExitCode: EXIT_INCOMPLETE });
  let logged = 0;
  try {
    const done = await importEvents({ reader, progressPath: source.progressPath }, before, {
      client,
      sendPayloads,
      random: context.random,
      apiKey: flags['api-key'],
      onLogged: (count) => (logged += count),
      chunkEvents,
      now: context.now,
      resend: flags.resend,
      waitOut,
      warn: context.err,
      onPossibleDuplicate(message) {
        context.err(`Warning: ${message}.`);
        // With --no-verify, no verdict sets the exit code.
        context.exit(EXIT_INCOMPLETE);
      },
    });
    if (reader.wasInterrupted()) {
      context.err('qed: interrupted before the end of the input; all complete lines read so far were added');
      context.exit(EXIT_INCOMPLETE);
    }
    reportSkipped(source, context);
    if (done.signedSnapshot) exitWith(done.verdict, flags, context);
    report(done, source, flags, context);
  } catch (error) {
    throw withAdvice(error, source.progressPath, flags, logged);
  } finally {
    removeListeners?.();
    // A pending read would keep the process alive.
    if (!source.files && context.stdin instanceof Readable) context.stdin.destroy();
  }
}

function readChunkEvents(chunk: number): number {
  if (Number.isSafeInteger(chunk) && chunk >= 1 && chunk <= BATCH_EVENTS_MAX) return chunk;
  throw usage(`--chunk: not a number of events from 1 to ${BATCH_EVENTS_MAX}`);
}

async function* readInput(
  { files, split }: BulkInput,
  context: ProcessContext,
  stop: AbortSignal,
): AsyncGenerator<InputEvent, undefined> {
  const total = (files ?? []).reduce((sum, file) => sum + file.bytes, 0);
  let read = 0;
  async function* withProgress(parts: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const part of parts) {
      context.progress((read += part.length), total, 'bytes');
      yield part;
    }
  }
  if (!files) yield* split(untilStopped(context.stdin, stop), 'standard input');
  for (const { path } of files ?? []) yield* split(withProgress(createReadStream(path)), path);
  return undefined;
}

function reportCsv(files: readonly InputFile[], context: ProcessContext): void {
  if (files.some(({ path }) => /\.csv(?:\.gz)?$/i.test(path)))
    context.err(
      'Note: CSV is imported as plain text: each line is an event, including the header. To search by column, import JSON instead.',
    );
}

function reportSkipped({ skipped }: BulkInput, context: ProcessContext): void {
  const { labels, ...events } = skipped;
  const counts = Object.entries(events).flatMap(([reason, count]) => (count > 0 ? `${count} ${reason}` : []));
  if (counts.length > 0) context.err(`qed: exported events that were not imported: ${counts.join(', ')}`);
  if (labels > 0) context.err(`qed: events imported without labels, whose names the export lacks: ${labels}`);
  if (skipped.missing + labels > 0) context.exit(EXIT_INCOMPLETE);
}

function report(
  { progress, signedSnapshot, verdict, resumedAt }: BulkResult,
  { skipped }: BulkInput,
  flags: Flags,
  context: ProcessContext,
): void {
  const { events, versionFirst, versionLast } = progress;
  if (flags.json) {
    const signed = signedSnapshot && formatSignedSnapshot(signedSnapshot);
    context.out(
      formatJson({
        events,
        versionFirst,
        versionLast,
        skipped,
        ...verdictJson(verdict),
        signedSnapshot: signed ?? null,
      }),
    );
    return;
  }
  if (events === 0) {
    context.out('There was no event to add.');
    return;
  }
  context.out(`Added ${counted(events, 'event')}: ${describeVersions(versionFirst ?? 0, versionLast ?? 0)}`);
  if (flags.verbose && signedSnapshot) printFields(digestFields(signedSnapshot.snapshot), context);
  reportVerdict(verdict, describeReceipts(events, resumedAt), flags, context);
}

/** An earlier run may have had --no-verify, or another trust file. */
function describeReceipts(events: number, resumedAt: number): Brief {
  if (resumedAt === 0) return { headline: `receipts for ${counted(events, 'event')}` };
  return {
    headline:
      resumedAt === events
        ? 'the history that the earlier run saw'
        : `receipts for the last ${counted(events - resumedAt, 'event')}`,
    caveats: notCheckedClauses([{ code: 'earlier-receipts', count: resumedAt }]),
  };
}

function withAdvice(error: unknown, progressPath: string | undefined, flags: Flags, logged: number): unknown {
  if (!(error instanceof QedError) || error.code === 'option-malformed') return error;
  // The default name depends on the endpoint, which may be the cause.
  const elsewhere =
    flags['progress-file'] === undefined ? ` With another endpoint, add --progress-file ${progressPath}` : '';
  const advice =
    progressPath === undefined
      ? 'Without a progress file nothing can be resumed: see --progress-file.'
      : existsSync(progressPath) && `Fix the cause, then continue with --resume.${elsewhere}`;
  const done = logged > 0 && `The first ${logged} events of the input are logged.`;
  // The usual hint of `outcome-unknown` is to repeat the idempotency key, which only --resume can
  // do.
  const hint = error.code === 'outcome-unknown' ? 'Run qed status.' : error.hint;
  return new QedError(error.code, error.message, {
    cause: error,
    hint: [hint, done, advice].filter(Boolean).join(' ') || undefined,
  });
}

type KnownRules = readonly { readonly rules: readonly LabelRule[] }[] | undefined;

function reportUndated(
  { count, total, isExact, pointer }: Undated,
  history: KnownRules,
  flags: Flags,
  context: ProcessContext,
): void {
  if (count === 0) return;
  const finding = `Note: no event time was found in ${isExact ? '' : 'about '}${count} of ${counted(total, 'event')}`;
  const effect = `so searches use the time of this import${history ? '' : ', unless a date rule applies'}.`;
  context.err(`${finding}, ${effect}`);
  if (pointer === undefined) return;
  context.err(
    history
      ? `To read it from ${pointer}:\n${dateRuleCommand(history.at(-1)?.rules ?? [], pointer, flags)}`
      : `To read it from ${pointer}, set the existing rules again, and add --date date=${pointer}`,
  );
}

/** The history of label rules. Undefined if they cannot be read, as with an append-only key. */
async function knownRules(flags: Flags, context: ProcessContext): Promise<KnownRules> {
  try {
    const { history } = await readRuleHistory({ ...flags, forget: false }, context);
    return history;
  } catch (error) {
    if (error instanceof QedError && error.kind !== 'verification') return undefined;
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
