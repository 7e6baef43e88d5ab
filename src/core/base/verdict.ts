// Turns check results into a verdict. The SDK, CLI, console, audit and restore all use this
// function, so they cannot disagree about what counts as success.
import { QedError, reasonOf, type ErrorCode } from './errors.ts';

/**
 * - `verified`: everything that was requested is proven.
 * - `partial`: a check that is weaker by design has passed, as in a quick search, or an export
 *   without a proof of completeness.
 * - `incomplete`: something could not be checked.
 * - `failed`: a statement is proven false.
 */
export type VerdictStatus = 'verified' | 'partial' | 'incomplete' | 'failed';

export interface CheckResult<Name extends string = string> {
  readonly name: Name;
  readonly status: VerdictStatus;
  /** What was checked (label, event, interval, key), or why the check did not pass. */
  readonly message: string;
  readonly code?: ErrorCode;
}

export interface Verdict<Result extends CheckResult = CheckResult> {
  readonly status: VerdictStatus;
  readonly checks: readonly (Result | CheckResult<Result['name']>)[];
}

/**
 * A short summary of a verdict. Statements that hold for every result appear only in the verdict's
 * checks.
 */
export interface Brief {
  /** The answer, such as `3 matches in tenant "acme", complete by the index`. */
  readonly headline: string;
  /** The limits of this answer in words, such as `2 erased events could not be searched`. */
  readonly caveats?: readonly string[];
}

/** True if the result can be used, within the limits of its verdict. */
export const hasPassed = (status: VerdictStatus): boolean => status === 'verified' || status === 'partial';

export const VERDICT_EXIT_CODES = { verified: 0, partial: 0, failed: 1, incomplete: 2 } as const;

/**
 * Combines the results of checks into a verdict. Derive `required` from the caller's request alone,
 * never from a response or a file. A required check without a result makes the verdict incomplete,
 * and so does an empty list. Additional results can only make the verdict worse.
 */
export function decideVerdict<Result extends CheckResult>(
  required: readonly Result['name'][],
  results: readonly Result[],
): Verdict<Result> {
  const missing = required
    .filter((name) => !results.some((result) => result.name === name))
    .map((name) => ({ name, status: 'incomplete' as const, message: `the ${name} check did not run` }));
  const checks = [...results, ...missing];
  const allAre = (...allowed: VerdictStatus[]) =>
    required.length > 0 && checks.every(({ status }) => allowed.includes(status));
  if (checks.some(({ status }) => status === 'failed')) return { status: 'failed', checks };
  if (allAre('verified')) return { status: 'verified', checks };
  return { status: allAre('verified', 'partial') ? 'partial' : 'incomplete', checks };
}

/** The result of a check that threw. Only a verification error counts as a failure. */
export function checkFromError<Name extends string>(name: Name, error: unknown): CheckResult<Name> {
  if (!(error instanceof QedError)) return { name, status: 'incomplete', message: reasonOf(error) };
  const status = error.kind === 'verification' ? 'failed' : 'incomplete';
  return { name, status, message: error.message, code: error.code };
}
