// Derives the text, JSON and exit code of audit, sync and restore from a verdict.
import { VERDICT_EXIT_CODES } from '../../src/core/base/verdict.ts';
import { type Caveat, type ScopedVerdict } from '../../src/core/verify/caveats.ts';
import { print } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatVerdict, notCheckedClauses } from '../client/print.ts';

export interface VerdictOutput {
  readonly json: object;
  readonly heading: string;
  /** Explains the verdict, on its line. */
  readonly conclusion?: string;
  /** What was not compared with the stored head. Repeated with the verdict. */
  readonly uncompared?: readonly Caveat[];
  readonly footer?: readonly string[];
}

export function printVerdict(
  context: ProcessContext,
  isJson: boolean,
  verdict: ScopedVerdict,
  { json, heading, conclusion = '', uncompared = [], footer = [] }: VerdictOutput,
): void {
  const { status, checks } = verdict;
  const withCodes = checks.map((check) =>
    check.code ? { ...check, message: `${check.message} (${check.code})` } : check,
  );
  const brief = { headline: conclusion, caveats: notCheckedClauses(uncompared) };
  const text = formatVerdict({ ...verdict, checks: withCodes }, brief, context.columns);
  const lines = [heading, '', text, ...footer];
  const results = checks.map(({ name, status, message, code }) => ({ name, status, message, code }));
  const checked = { verified: status === 'verified', verdict: { ...verdict, checks: results } };
  context.exit(VERDICT_EXIT_CODES[status]);
  print(context, isJson, { ...json, ...checked }, lines.join('\n'), status);
}
