// Human-readable counts and dates.

export { dateOf } from '../../../src/client/display/date-of.ts';

export function count(number: number, what: string): string {
  const words = number === 1 ? what : /[^aeiou]y$/.test(what) ? `${what.slice(0, -1)}ies` : `${what}s`;
  return `${number.toLocaleString('en-US')} ${words}`;
}

export function spanOf(ms: number): string {
  const units = [
    [86_400_000, 'day'],
    [3_600_000, 'hour'],
    [60_000, 'minute'],
    [1_000, 'second'],
  ] as const;
  const [unitMs, name] = units.find(([one]) => ms >= one) ?? [1_000, 'second'];
  return count(Math.round((10 * ms) / unitMs) / 10, name);
}
