// Derives the text, JSON and exit code of audit, sync and restore from a verdict.
import { VERDICT_EXIT_CODES, type ScopedVerdict } from '../../src/base/verdict.ts';
import { print } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatVerdict, notCheckedCaveats } from '../client/print.ts';

export interface VerdictOutput {
  readonly json: object;
  readonly heading: string;
  /** Explains the verdict, on its line. */
  readonly conclusion?: string;
  /** What was not compared with the stored head. Repeated with the verdict. */
  readonly uncompared?: readonly string[];
  readonly footer?: readonly string[];
}

export function printVerdict(
  context: ProcessContext,
  isJson: boolean,
  { status, checks, notChecked }: ScopedVerdict,
  { json, heading, conclusion = '', uncompared = [], footer = [] }: VerdictOutput,
): void {
  const withCodes = checks.map((check) =>
    check.code ? { ...check, message: `${check.message} (${check.code})` } : check,
  );
  const brief = { headline: conclusion, caveats: notCheckedCaveats(uncompared) };
  const text = formatVerdict({ status, checks: withCodes, notChecked }, brief, context.columns);
  const lines = [heading, '', text, ...footer];
  const results = checks.map(({ name, status, message, code }) => ({ name, status, message, code }));
  const verdict = { verified: status === 'verified', verdict: { status, checks: results, notChecked } };
  context.exit(VERDICT_EXIT_CODES[status]);
  print(context, isJson, { ...json, ...verdict }, lines.join('\n'), status);
}
