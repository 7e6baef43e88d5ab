// Turns the search that a caller expects of a saved file into a label query, which the file
// can prove.
import { QedError } from '../../base/errors.ts';
import { rulesOf } from '../label-form.ts';
import { parseQuery } from '../parse.ts';
import { labelClauses } from '../plan.ts';
import { parseDay } from '../../verify/queries/period.ts';
import { type Expected } from '../../verify/saved/kind.ts';

export function checkPeriod({ since, until }: Expected): void {
  if ((since ?? until) === undefined) return;
  const firstDay = parseDay(since ?? '');
  const lastDay = parseDay(until ?? '');
  if (firstDay !== undefined && lastDay !== undefined && firstDay <= lastDay) return;
  throw new QedError('option-malformed', 'since and until must be the first and last UTC day of a period', {
    hint: 'Specify both, as in 2026-03-01 and 2026-03-31.',
  });
}

/**
 * Replaces the expected search with its label query, if it has one. Any other search stays
 * unproven, because no file has all payloads.
 */
export function withLabelQuery(expected: Expected): Expected {
  if (expected.query === undefined || expected.label !== undefined) return expected;
  const query = parseQuery(expected.query);
  const label = labelClauses(query);
  return label ? { ...expected, label, rules: rulesOf(query), query: undefined } : expected;
}
