// qed audit: replays a log from a node, mirror or archive and reports a verdict.
import { stat } from 'node:fs/promises';
import { hostname, userInfo } from 'node:os';
import { join, resolve } from 'node:path';
import { type InferredOptionTypes } from 'yargs';
import type { Audit } from '../../agents/auditor/one-shot/audit.ts';
import type { ExternalSource } from '../../agents/auditor/one-shot/external-checkpoints.ts';
import { shellQuote } from '../../src/core/crypto/private-key.ts';
import { reasonOf } from '../../src/core/base/errors.ts';
import { memoryBudget } from '../../src/core/base/memory/budget.ts';
import { DERIVED_LABELS_MAX } from '../../src/core/protocol/header.ts';
import { LABELS_MAX } from '../../src/core/protocol/labels.ts';
import { listCaveats } from '../../src/core/verify/caveats.ts';
import { isUrl, openFiles, locationOptions } from '../archive/locations.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { type Command } from '../cli/command.ts';
import { everyOptions, runOnceOrEvery } from '../cli/every/every.ts';
import { readSeconds, splitList, usage, listOption } from '../cli/flags.ts';
import { temporaryDirectory } from '../cli/temporary-directory.ts';
import { limitMemory, memoryOption, readMemory } from '../cli/memory-flag.ts';
import { headOptions, readTrust, trustOption } from '../cli/trust-flag.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { software } from '../version/version.ts';
import { printVerdict } from '../archive/print-verdict.ts';
import { readScope, scopeOptions } from '../agent/audit-flags.ts';
import { SHARED_MODE, writeOutputFile } from '../cli/output-file.ts';
import { describeEvidence, EVIDENCE_PATH, hasContent, writeEvidence } from './evidence-file.ts';

/** What an event with the most labels adds to the trees, at up to 100 bytes for a leaf. */
const EVENT_TREE_BYTES_MAX = 100 * (2 + LABELS_MAX + DERIVED_LABELS_MAX);

/** The audit of a log up to this size needs no writable disk: its trees fit, whatever it holds. */
const inMemoryMax = (): number => Math.min(100_000, memoryBudget().auditTrees / EVENT_TREE_BYTES_MAX);

const options = {
  target: {
    type: 'string',
    demandOption: true,
    describe: 'URL of a node or of a mirror, s3://bucket/prefix, or a directory',
  },
  trust: { ...trustOption, demandOption: true },
  ...headOptions,
  compare: {
    ...listOption,
    describe:
      'Sources to compare: saved checkpoints or proofs, node or store URLs, archives, or sinks (file:PATH, sqlite:PATH)',
  },
  save: {
    type: 'string',
    describe:
      'Write the checkpoint of a verified log to this file, for a later --compare; the log must extend any that it holds',
  },
  'state-dir': {
    type: 'string',
    describe: 'State directory from which an interrupted or later audit resumes',
    defaultDescription: 'a temporary directory',
  },
  ...everyOptions('audit'),
  report: { type: 'string', describe: 'Write an HTML report to this file' },
  evidence: {
    type: 'string',
    defaultDescription: `${EVIDENCE_PATH}; with --every, in --state-dir`,
    describe: 'Output file for verifiable evidence of tampering',
  },
  ...scopeOptions,
  wait: {
    type: 'string',
    default: '10s',
    describe: 'Seconds to wait for the target to reach the stored head and the compared checkpoints',
  },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
  ...memoryOption,
  ...locationOptions,
} as const;

export const auditCommand: Command<typeof options> = {
  command: 'audit <target>',
  describe: SUMMARIES.audit,
  options,
  epilogue: 'Exit codes: 0 verified, 1 failed, 2 incomplete, 64 usage error.',
  examples: [
    ['$0 audit http://log:8800 --trust trust.txt', 'a node'],
    ['$0 audit s3://backups/audit --trust trust.txt --report audit.html', 'an archive, with an HTML report'],
    [
      '$0 audit ./archive --trust trust.txt --compare may.checkpoint --save june.checkpoint',
      'against a saved checkpoint',
    ],
    [
      '$0 audit http://log:8800 --trust trust.txt --state-dir ./audited --compare http://store:8888',
      'every night, by cron',
    ],
    ['$0 audit s3://audit/log --trust trust.txt --state-dir ./audited --every 7d', 'all files, every week'],
  ],
  run: (flags, context) =>
    runOnceOrEvery(
      { name: 'audit', subject: flags.target, run: (own) => auditOnce(flags, own) },
      flags,
      context,
    ),
};

async function auditOnce(flags: AuditFlags, context: ProcessContext): Promise<Audit> {
  const named = flags.target;
  // Use an absolute path, since the report is read elsewhere.
  const target = /^[a-z0-9]+:\/\//i.test(named) ? named : resolve(named);
  if (await isFile(target))
    throw usage(
      `${named} is a file, not a log. To check a saved proof, run: qed verify ${shellQuote(named)} --trust ${shellQuote(flags.trust)}`,
    );
  const trust = readTrust(flags.trust);
  context.defer(await limitMemory(readMemory(flags.memory), context.err));
  const waitMs = readSeconds(flags.wait, '--wait', 0);
  const { audit } = await import('../../agents/auditor/one-shot/audit.ts');
  const { nativeHash: hash } = await import('../../src/core/crypto/hash-node.ts');
  const { openStoredHeads } = await import('../archive/stored-heads.ts');
  const heads = openStoredHeads(target, trust, flags, context);
  const open = (location: string, flag: string) => openFiles(location, flag, flags, context);
  const scope = readScope(flags);
  const files = await open(target, 'TARGET');
  const others: ExternalSource[] = [{ files, isCompared: false, publishes: isUrl(target) }];
  for (const one of splitList(flags.compare)) {
    if (/^(?:file|sqlite|ws):/.test(one)) {
      others.push(await sinkSourceOf(one));
      continue;
    }
    if (await isFile(one)) {
      const { checkpointFileSource } = await import('../../agents/auditor/one-shot/checkpoint-file.ts');
      others.push(checkpointFileSource(resolve(one)));
      continue;
    }
    others.push({ files: await open(one, '--compare'), isCompared: true, publishes: isUrl(one) });
  }
  // The file to be overwritten may be the only record of a history that this log contradicts.
  if (flags.save !== undefined && (await hasContent(flags.save))) {
    const saved = resolve(flags.save);
    const { checkpointFileSource } = await import('../../agents/auditor/one-shot/checkpoint-file.ts');
    if (others.every((one) => one.files.name !== saved)) others.push(checkpointFileSource(saved));
  }
  const audited = await audit({
    files,
    trust,
    hash,
    others,
    heads,
    ...scope,
    waitMs,
    sleep: context.network?.sleep,
    isArchive: !isUrl(target),
    statePath: flags['state-dir'],
    rereadsAll: flags.every !== undefined,
    temporaryPath: (size) => (size > inMemoryMax() ? temporaryDirectory(context) : undefined),
    now: context.now,
    onProgress: context.progress,
  });
  await reportAudit(audited, { ...flags, target }, context);
  return audited;
}

async function isFile(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined))?.isFile() === true;
}

async function sinkSourceOf(name: string): Promise<ExternalSource> {
  const { parseSinkName } = await import('../../agents/publisher/sink.ts');
  const { sinkSource } = await import('../../agents/auditor/one-shot/sink-source.ts');
  const sink = parseSinkName(name);
  if (sink.kind === 'ws') throw usage('--compare: only file and SQLite sinks can be compared');
  return sinkSource({ ...sink, path: resolve(sink.path) });
}

type AuditFlags = InferredOptionTypes<typeof options>;

/** The command that repeats this audit with the same scope. */
function commandLine(flags: AuditFlags): string {
  return [
    `qed audit ${shellQuote(flags.target)} --trust ${shellQuote(flags.trust)}`,
    ...splitList(flags.compare).map((location) => `--compare ${shellQuote(location)}`),
    ...(flags.payloads === undefined ? [] : [flags.payloads ? '--payloads' : '--no-payloads']),
    ...(flags['public-only'] ? ['--public-only'] : []),
  ].join(' ');
}

async function reportAudit(audit: Audit, flags: AuditFlags, context: ProcessContext): Promise<void> {
  const { formatReport, summary, verdictOf } = await import('../../agents/auditor/one-shot/html-report.ts');
  const { summarizeChanges } = await import('../../agents/auditor/one-shot/changes.ts');
  const evidence = audit.checks.flatMap((check) => check.evidence ?? []);
  const evidencePaths: string[] = [];
  /** A file that cannot be written must not hide the verdict. */
  async function write(path: string, text: string, flag: string): Promise<boolean> {
    try {
      await writeOutputFile(path, `${text.trimEnd()}\n`, SHARED_MODE);
      return true;
    } catch (cause) {
      context.err(`qed: error: ${flag}: ${path} cannot be written: ${reasonOf(cause)}`);
      return false;
    }
  }

  const directory = flags.every === undefined ? undefined : flags['state-dir'];
  for (const one of evidence) {
    const path = await writeEvidence(flags.evidence ?? join(directory ?? '', EVIDENCE_PATH), one, context);
    if (path !== undefined) evidencePaths.push(path);
  }
  const command = commandLine(flags);
  const by = `${userName()} on ${hostname()}`;
  const isReported =
    flags.report !== undefined &&
    (await write(flags.report, formatReport(audit, { by, software, command, evidencePaths }), '--report'));
  const { note: checkpoint, status, checks, caveats, verdictLimits = [], ...details } = audit;
  printVerdict(
    context,
    flags.json,
    { status, checks, ...listCaveats(caveats) },
    {
      json: { ...details, checkpoint, evidence: evidencePaths },
      heading: `${audit.origin}: ${summary(audit)}`,
      conclusion: verdictOf({ status, checks }),
      uncompared: status === 'verified' ? verdictLimits : [],
      footer: [
        ...(audit.changes ? summarizeChanges(audit.changes) : []),
        ...evidencePaths.map((path) => describeEvidence(path, flags.trust)),
      ],
    },
  );
  if (isReported) context.err(`The report is in ${flags.report}.`);
  else if (flags.report !== undefined && status === 'verified') context.exit(EXIT_INCOMPLETE);
  if (flags.save === undefined) return;
  const replaced = (await hasContent(flags.save)) ? ' It replaces the earlier one, which it extends.' : '';
  // The file may hold the earlier checkpoint that this log contradicts.
  if (status !== 'verified') context.err(`${flags.save} was not written, because the audit did not pass.`);
  else if (await write(flags.save, checkpoint!, '--save'))
    context.err(`The checkpoint is in ${flags.save}.${replaced}`);
  else context.exit(EXIT_INCOMPLETE);
}

/** A container may run with a user id that has no name. */
function userName(): string {
  try {
    return userInfo().username;
  } catch {
    return `user ${process.getuid?.()}`;
  }
}
