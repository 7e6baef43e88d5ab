import { isOmitted } from './omissions.ts';

it.each([
  [true, { version: 5, payload: 'present' }],
  [true, { version: 5, payload: 'not-stored' }],
  [true, { version: 5, payload: 'present', expiresAt: 1e9 }],
  [false, { version: 5, payload: 'present', expiresAt: 2_000 }],
  [false, { version: 5, payload: 'erased' }],
  [false, { version: 5, payload: 'expired' }],
  [false, { version: 4, payload: 'present' }],
  [false, { version: 6, payload: 'present' }],
  [false, { version: 8, payload: 'present' }],
] as const)('is an omission: %s, for %j', (expected, match) => {
  const claim = { from: 5, to: 7, versions: new Set([6]) };
  expect(isOmitted(claim, { expiresAt: 0, ...match }, 1_000)).toBe(expected);
});
