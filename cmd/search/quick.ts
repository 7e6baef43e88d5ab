// --quick: the node selects the matches. The verdict is never OK, but the caller asked for that,
// so the exit code is 0 unless another check did not pass.
import { type QuickStatus, type SearchStatus } from '../../src/client/search/api.ts';
import { parseQuery } from '../../src/search/parse.ts';
import { sieveOf } from '../../src/search/sieve.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { exitWith, OWN_KEY_NOTE, reportVerdict } from '../client/print.ts';
import { type Flags } from './flags.ts';

/** Events per second of a complete scan, with a sieve and without. */
const [RATE_MAX, RATE_MIN] = [70_000, 15_000];

/** What to print before a long scan. */
export function scanNotice(
  { notice, total }: Pick<SearchStatus, 'notice' | 'total'>,
  query: string,
  flags: Flags,
) {
  const [unit, seconds] = total / RATE_MAX < 60 ? ['seconds', 1] : ['minutes', 60];
  const [least, most] = [RATE_MAX, RATE_MIN].map((rate) => Math.round(total / rate / seconds));
  const lines = [notice!, `That takes about ${least} to ${most} ${unit}.`];
  const canBeQuick = flags.save === undefined && !flags.system && sieveOf(parseQuery(query)) !== undefined;
  if (flags.quick) lines.push('--quick cannot shorten it: it needs a word or value that every match has.');
  else if (canBeQuick) lines.push('--quick is much faster: it verifies each match, but not completeness.');
  return lines.join(' ');
}

export function concludeQuick(status: QuickStatus, flags: Flags, context: ProcessContext): void {
  const { verdict, summary, hints, isEachMatchVerified } = status;
  if (!isEachMatchVerified) exitWith(verdict, flags, context);
  if (flags.json) return;
  // The summary says so already.
  const checks = verdict.checks.filter(({ name }) => flags.verbose || name !== 'completeness');
  const key = flags.trust === undefined && isEachMatchVerified ? OWN_KEY_NOTE : '';
  reportVerdict({ ...verdict, checks }, summary + key, flags, context);
  for (const hint of hints) context.err(`  ${hint}`);
}
