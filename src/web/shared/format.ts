// Formats counts, durations, sentences and verdicts.
import { type VerdictStatus } from '../../core/base/verdict.ts';

export const INCOMPLETE = 'Verification is incomplete';

/** The name of each verdict on badges and in reports. */
export const VERDICT_LABELS = {
  verified: 'Verified',
  partial: 'Partly verified',
  incomplete: 'Could not verify',
  failed: 'Failed',
} as const satisfies Record<VerdictStatus, string>;

/** The style of a note that states a verdict. */
export const VERDICT_TONES = {
  verified: 'good',
  partial: 'partial',
  incomplete: 'warn',
  failed: 'bad',
} as const;

/** Names the two verdicts that a title could hide, as "3 events are unchanged" would. */
export function qualifyTitle(status: VerdictStatus, title: string): string {
  return status === 'partial' || status === 'incomplete' ? `${VERDICT_LABELS[status]}: ${title}` : title;
}

const number = new Intl.NumberFormat('en-GB');

export function formatCount(count: number, one: string, many = `${one}s`): string {
  return `${number.format(count)} ${count === 1 ? one : many}`;
}

export function formatNumber(count: number): string {
  return number.format(count);
}

export const UNITS = [
  [86_400_000, 'day'],
  [3_600_000, 'hour'],
  [60_000, 'minute'],
  [1_000, 'second'],
] as const;

/** Future timestamps are shown as "just now" to tolerate clock skew. */
export function formatAgo(time: number, now: number): string {
  const unit = UNITS.find(([length]) => now - time >= length);
  return unit ? `${formatCount(Math.floor((now - time) / unit[0]), unit[1])} ago` : 'just now';
}

export function sentence(text: string): string {
  const whole = /[.!?]$/.test(text) ? text : `${text}.`;
  return whole.slice(0, 1).toUpperCase() + whole.slice(1);
}
