import { readSeconds } from './flags.ts';

it.each([
  ['3', 3_000],
  [3, 3_000],
  ['3s', 3_000],
  ['0.5s', 500],
  ['0s', 0],
  ['2m', 120_000],
  ['1d', 86_400_000],
])('reads the duration %j', (given, ms) => {
  expect(readSeconds(given, '--timeout')).toBe(ms);
});

it.each(['', 's', '.', '-1', '3ms', '1.2.3', '2d', 'soon'])('rejects the duration %j', (given) => {
  expect(() => readSeconds(given, '--timeout')).toThrow('--timeout: not a duration');
});
