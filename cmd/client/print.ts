// Prints results in the original QED's format, followed by the verdict.
import { formatSnapshot, type Snapshot } from '../../src/protocol/proofs/proof.ts';
import { describeVerdict, type Checked, type ClientVerdict } from '../../src/verify/checks.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type ScopedVerdict, VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';

export function printFields(title: string, lines: readonly string[], context: ProcessContext): void {
  context.out(`${title}\n\n${lines.map((line) => ` ${line}`).join('\n')}\n`);
}

export function printSnapshot(title: string, snapshot: Snapshot, context: ProcessContext): void {
  const { eventDigest, hyperDigest, historyDigest, version } = formatSnapshot(snapshot);
  const lines = [
    `EventDigest: ${eventDigest}`,
    `HyperDigest: ${hyperDigest}`,
    `HistoryDigest: ${historyDigest}`,
    `Version: ${version}`,
  ];
  printFields(`\n${title}`, lines, context);
}

const STATUS_WORDS = { verified: 'OK', failed: 'KO', incomplete: 'INCOMPLETE' } as const;

export function formatVerdict(verdict: ScopedVerdict): string {
  return [
    ...describeVerdict(verdict).map(({ text }) => text),
    `Verify: ${STATUS_WORDS[verdict.status]}`,
  ].join('\n');
}

export const verboseOption = {
  verbose: { type: 'boolean', default: false, describe: 'Also print digests and every check' },
} as const;

/** One line on standard error, after the checks that did not pass. */
export function reportVerdict(
  verdict: ScopedVerdict,
  summary: string,
  { verbose }: { readonly verbose: boolean },
  context: ProcessContext,
): void {
  const checks = verdict.checks.filter(({ status }) => status !== 'verified');
  for (const { text } of describeVerdict(verbose ? verdict : { ...verdict, checks, notChecked: [] }))
    context.err(text);
  context.err(`Verify: ${STATUS_WORDS[verdict.status]}: ${summary}`);
}

export function printVerdict(verdict: ClientVerdict, context: ProcessContext): void {
  context.out(`${formatVerdict(verdict)}\n`);
}

/** The fields that the JSON output of every verifying command has. */
export function verdictJson(verdict: ClientVerdict): Checked {
  return { verified: verdict.status === 'verified', verdict };
}

/** With --no-verify, an incomplete verdict is what the caller requested. */
export function exitWith(
  verdict: ClientVerdict,
  flags: { readonly verify: boolean },
  context: ProcessContext,
): void {
  if (flags.verify && verdict.status !== 'verified') context.exit(VERDICT_EXIT_CODES[verdict.status]);
}
