// Prints results on standard output, and verdicts on standard error.
import { formatSnapshot, type Snapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type Checked, type ClientVerdict } from '../../src/core/verify/checks.ts';
import { type Caveat, type ScopedVerdict } from '../../src/core/verify/caveats.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import {
  hasPassed,
  VERDICT_EXIT_CODES,
  type Brief,
  type VerdictStatus,
} from '../../src/core/base/verdict.ts';
import { describeCaveat } from '../../src/client/display/describe-caveat.ts';
import { describeVerdict } from '../../src/client/display/describe-verdict.ts';
import { formatJson, STATUS_WORDS } from '../cli/command.ts';
import { LINE_WIDTH, widthOf, wrap } from '../cli/text-width.ts';
import { visible } from './print-events.ts';

const FIELD_MEANINGS: ReadonlyMap<string, string> = new Map([
  ['CurrentVersion', "the log's latest version when the proof was made"],
  ['QueryVersion', 'the last version that the answer covers'],
  ['ActualVersion', "the event's position in the log"],
]);

export function printFields(fields: object, context: ProcessContext): void {
  for (const [name, value] of Object.entries(fields)) {
    const meaning = FIELD_MEANINGS.get(name);
    if (meaning === undefined) context.out(`${name}: ${visible(String(value))}`);
    else if (value !== null) context.out(`${name}: ${String(value)} (${meaning})`);
  }
}

export function digestFields(snapshot: Snapshot) {
  const { eventDigest, hyperDigest, historyDigest } = formatSnapshot(snapshot);
  return { EventDigest: eventDigest, HyperDigest: hyperDigest, HistoryDigest: historyDigest };
}

/** The file in the command that is advised for a complete export. */
export const COMPLETE_EXPORT = 'complete.ndjson';

/** Words caveats as clauses of a verdict's line. */
export function notCheckedClauses(caveats: readonly Caveat[]): readonly string[] {
  return caveats.map((caveat) => `not checked: ${describeCaveat(caveat)}`);
}

/**
 * Formats a verdict on one line if that fits in 80 columns. Otherwise each clause has its own line,
 * below the answer.
 */
function formatBrief(status: VerdictStatus, { headline, caveats = [] }: Brief): string {
  const first = visible(`Verify: ${STATUS_WORDS[status]}${headline && `: ${headline}`}`);
  const line = [first, ...caveats.map(visible)].join('; ');
  if (widthOf(line) <= LINE_WIDTH) return line;
  const clauses = [...(widthOf(first) <= LINE_WIDTH ? [first] : first.split('; ')), ...caveats.map(visible)];
  return clauses.map((clause, i) => wrap(i === 0 ? clause : `  ${clause}`)).join('\n');
}

/** The checks, wrapped at `columns` if that is given, and then the verdict. */
export function formatVerdict(verdict: ScopedVerdict, brief: Brief, columns?: number): string {
  const checks = describeVerdict(verdict).map(({ text }) => (columns ? wrap(text, columns) : text));
  return [...checks, formatBrief(verdict.status, brief)].join('\n');
}

export const verboseOption = {
  verbose: { type: 'boolean', default: false, describe: 'Also print digests and every check' },
} as const;

export interface VerdictFlags {
  readonly verbose: boolean;
  readonly trust?: string | undefined;
}

const OWN_KEY_CAVEAT = "no --trust: used the node's own public key";

/** Prints the verdict on standard error, after the checks that did not pass. */
export function reportVerdict(
  verdict: ScopedVerdict,
  { headline, caveats = [] }: Brief,
  { verbose, trust }: VerdictFlags,
  context: ProcessContext,
): void {
  const checks = verdict.checks.filter(({ status }) => !hasPassed(status));
  const shown = verbose ? verdict : { ...verdict, checks, notChecked: [] };
  const ownKey = trust === undefined && hasPassed(verdict.status) ? [OWN_KEY_CAVEAT] : [];
  context.err(
    formatVerdict(shown, { headline, caveats: [...caveats, ...ownKey] }, context.columns),
    verdict.status,
  );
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
  headline: string,
  flags: VerdictFlags & { readonly json: boolean; readonly verify: boolean },
  context: ProcessContext,
): void {
  if (flags.json) context.out(formatJson(json));
  else {
    printFields(fields, context);
    reportVerdict(json.verdict, { headline }, flags, context);
  }
  exitWith(json.verdict, flags, context);
}
