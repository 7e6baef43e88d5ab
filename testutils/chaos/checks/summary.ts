// Turns the outcomes of all checks into the result of `npm run chaos checks`.
import { type Exception } from './exceptions.ts';
import { type Check } from './find-checks.ts';
import { type Outcome } from './trial.ts';

const TESTED_PERCENT_MIN = 95;

export type Result = Pick<Check, 'id' | 'file' | 'condition'> & Outcome;

export interface Summary {
  readonly hasPassed: boolean;
  readonly lines: readonly string[];
}

/** `isWhole` says that `results` cover all security code. Only then is their share limited. */
export function summarize(
  results: readonly Result[],
  exceptions: readonly Exception[],
  isWhole: boolean,
): Summary {
  const untested = results.filter((result) => !('by' in result));
  // A condition can occur twice in a file, and an exception excuses only one check.
  const unused = [...exceptions];
  const gaps = untested.filter(({ file, condition }) => {
    const at = unused.findIndex((exception) => exception.file === file && exception.condition === condition);
    if (at >= 0) unused.splice(at, 1);
    return at < 0;
  });
  const tested = results.length - untested.length;
  const percent = Math.floor((1000 * tested) / results.length) / 10;
  const isTooFew = isWhole && percent < TESTED_PERCENT_MIN;
  const timedOut = results.filter(({ status }) => status === 'timed out').length;
  const lines = [
    `${tested} of ${results.length} checks (${percent} %) have a test that fails without them, ${timedOut} by not ending.`,
    `Exceptions: ${untested.length - gaps.length}. Gaps: ${gaps.length}.`,
    ...gaps.map(({ status, id, condition }) => `  ${status}: ${id}  ${condition}`),
  ];
  if (gaps.length > 0) lines.push('Add a test for each gap, or see testutils/chaos/checks/exceptions.ts.');
  if (isTooFew) lines.push(`At least ${TESTED_PERCENT_MIN} % of the checks need a test.`);
  if (isWhole)
    lines.push(...unused.map(({ file, condition }) => `Needs no exception: ${file}  ${condition}`));
  return { hasPassed: gaps.length === 0 && !isTooFew, lines };
}
