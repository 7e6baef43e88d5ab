// The words of the verdict line. The status comes from the client's verdict or from its error.
import { type QedError } from '../../base/errors.ts';
import { checkFromError, type VerdictStatus } from '../../base/verdict.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { isRulesUnchecked, RULES_UNCHECKED } from '../../verify/queries/label-run.ts';
import { lacksLabels } from '../../protocol/proofs/payloads.ts';
import { formatCount, formatNumber, INCOMPLETE } from '../console/format.ts';
import { revealControls } from './detail/payload-tokens.ts';
import { formatInstant } from './instant.ts';
import { describeClauses, isSystem, type ExplorerQuery } from './query.ts';
import { type Results } from './results.ts';

export interface Summary {
  readonly status: VerdictStatus | 'pending';
  readonly title: string;
  readonly text: string;
}

/** What "none missing" does not cover. */
export function limitsOf({ checks, unparsed = 0 }: ClientVerdict): readonly string[] {
  return [
    ...(unparsed > 0 ? [`at least ${formatCount(unparsed, 'non-JSON event')} not searched`] : []),
    ...(checks.some(isRulesUnchecked) ? [RULES_UNCHECKED] : []),
  ];
}

export function summarize(
  query: ExplorerQuery,
  results: Results | undefined,
  error: QedError | undefined,
  utc: boolean,
  now: number,
): Summary {
  if (error) {
    const { status, message } = checkFromError('query', error);
    const reason = error.code === 'unreachable' ? 'the node is not responding' : message;
    return status === 'failed'
      ? { status, title: 'Verification failed', text: reason }
      : { status, title: INCOMPLETE, text: reason };
  }
  if (!results) return { status: 'pending', title: 'Verifying', text: describeClauses(query.clauses) };
  const { rows, skipped, count, upTo, unparsed, verdict } = results;
  if (verdict.status !== 'verified') {
    const reasons = verdict.checks
      .filter(({ status }) => status !== 'verified')
      .map(({ code, message }) => (code === 'payload-withheld' ? 'the log withheld payloads' : message));
    return { status: verdict.status, title: INCOMPLETE, text: reasons.join('; ') };
  }
  const total =
    count === undefined
      ? `At least ${formatCount(skipped + rows.length, 'event')}`
      : formatCount(count, 'event');
  const subject = query.clauses.length === 0 ? '' : ` for ${revealControls(describeClauses(query.clauses))}`;
  const part =
    skipped > 0
      ? `rows ${formatNumber(skipped + 1)} to ${formatNumber(skipped + rows.length)}`
      : `the newest ${formatNumber(rows.length)}`;
  const end = formatInstant(Math.min(upTo, query.until ?? upTo), utc);
  const today = formatInstant(now, utc).slice(0, 'YYYY-MM-DD '.length);
  // An empty result does not prove that no payload mentions the text.
  const isLabelAbsent = rows.length === 0 && !query.clauses.flat().every(isSystem);
  const unnamed = rows.filter(lacksLabels).length;
  const parts = [
    ...(rows.length === 0 ? [] : [`${rows.length === count ? 'all' : part} verified`]),
    `none missing up to ${end.startsWith(today) ? end.slice(today.length) : end}`,
    ...limitsOf({ ...verdict, unparsed }),
    ...(unnamed > 0 ? [`${formatCount(unnamed, 'large event')} without label names`] : []),
    ...(isLabelAbsent ? ['only exact labels were searched, not payloads'] : []),
  ];
  return { status: 'verified', title: total + subject, text: parts.join(', ') };
}
