// The details of a verdict as lines of text, for the terminal and the web pages.
import { type ScopedVerdict } from '../../core/verify/caveats.ts';
import { describeNotChecked } from './describe-caveat.ts';

export interface VerdictLine {
  readonly isVerified: boolean;
  readonly text: string;
}

const PREFIXES = {
  verified: 'Checked',
  partial: 'Did not check',
  failed: 'Failed',
  incomplete: 'Could not check',
} as const;

export function describeVerdict(verdict: ScopedVerdict): readonly VerdictLine[] {
  const lines = verdict.checks.map(({ name, status, message }) => ({
    isVerified: status === 'verified',
    text: `${PREFIXES[status]} ${name}: ${message}`,
  }));
  const notChecked = describeNotChecked(verdict);
  if (notChecked.length === 0) return lines;
  return [...lines, { isVerified: false, text: `Not checked: ${notChecked.join('; ')}` }];
}
