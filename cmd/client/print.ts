// Prints results on standard output, and verdicts on standard error.
import { formatSnapshot, type Snapshot } from '../../src/protocol/proofs/proof.ts';
import { describeVerdict, type Checked, type ClientVerdict } from '../../src/verify/checks.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type ScopedVerdict, type VerdictStatus, VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { formatJson, STATUS_WORDS } from '../cli/command.ts';

const FIELD_MEANINGS: ReadonlyMap<string, string> = new Map([
  ['CurrentVersion', "the log's latest version when the proof was made"],
  ['QueryVersion', 'the last version that the answer covers'],
  ['ActualVersion', "the event's position in the log"],
]);

export function printFields(fields: object, context: ProcessContext): void {
  for (const [name, value] of Object.entries(fields)) {
    const meaning = FIELD_MEANINGS.get(name);
    if (meaning === undefined) context.out(`${name}: ${String(value)}`);
    else if (value !== null) context.out(`${name}: ${String(value)} (${meaning})`);
  }
}

export function digestFields(snapshot: Snapshot) {
  const { eventDigest, hyperDigest, historyDigest } = formatSnapshot(snapshot);
  return { EventDigest: eventDigest, HyperDigest: hyperDigest, HistoryDigest: historyDigest };
}

export function formatVerdict(verdict: ScopedVerdict): string {
  return [
    ...describeVerdict(verdict).map(({ text }) => text),
    `Verify: ${STATUS_WORDS[verdict.status]}`,
  ].join('\n');
}

export const verboseOption = {
  verbose: { type: 'boolean', default: false, describe: 'Also print digests and every check' },
} as const;

export interface VerdictFlags {
  readonly verbose: boolean;
  readonly trust?: string | undefined;
}

export const OWN_KEY_NOTE = " (no --trust: used the node's own key)";

const hasPassed = (status: VerdictStatus) => status === 'verified' || status === 'partial';

/** One line on standard error, after the checks that did not pass. */
export function reportVerdict(
  verdict: ScopedVerdict,
  summary: string,
  { verbose, trust }: VerdictFlags,
  context: ProcessContext,
): void {
  const checks = verdict.checks.filter(({ status }) => !hasPassed(status));
  for (const { text } of describeVerdict(verbose ? verdict : { ...verdict, checks, notChecked: [] }))
    context.err(text);
  const key = trust === undefined && hasPassed(verdict.status) ? OWN_KEY_NOTE : '';
  context.err(`Verify: ${STATUS_WORDS[verdict.status]}: ${summary}${key}`);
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
  if (flags.verify && !hasPassed(verdict.status)) context.exit(VERDICT_EXIT_CODES[verdict.status]);
}

/** Prints a result as JSON, or as fields and a verdict line, and sets the exit code. */
export function printResult(
  json: Checked,
  fields: object,
  summary: string,
  flags: VerdictFlags & { readonly json: boolean; readonly verify: boolean },
  context: ProcessContext,
): void {
  if (flags.json) context.out(formatJson(json));
  else {
    printFields(fields, context);
    reportVerdict(json.verdict, summary, flags, context);
  }
  exitWith(json.verdict, flags, context);
}
