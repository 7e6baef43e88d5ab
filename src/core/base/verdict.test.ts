import { QedError } from './errors.ts';
import { checkFromError, decideVerdict, type VerdictStatus } from './verdict.ts';

it.each<[string[], Record<string, VerdictStatus>, VerdictStatus]>([
  [['a', 'b'], { a: 'verified', b: 'verified' }, 'verified'],
  [['a', 'b'], { a: 'verified' }, 'incomplete'],
  [['a', 'b'], { a: 'incomplete', b: 'failed' }, 'failed'],
  [['a'], { b: 'verified' }, 'incomplete'],
  [['a'], { a: 'verified', b: 'failed' }, 'failed'],
  [['a', 'b'], { a: 'verified', b: 'partial' }, 'partial'],
  [['a', 'b'], { a: 'partial' }, 'incomplete'],
  [['a', 'b'], { a: 'partial', b: 'failed' }, 'failed'],
  [[], { a: 'verified' }, 'incomplete'],
])('requires %j, gets %j: %s', (required, statuses, expected) => {
  const results = Object.entries(statuses).map(([name, status]) => ({ name, status, message: '' }));
  expect(decideVerdict(required, results).status).toBe(expected);
});

it('counts only verification errors as failures', () => {
  const errors = [new QedError('head-rollback', ''), new QedError('unreachable', ''), new TypeError('')];
  const statuses = errors.map((error) => checkFromError('a', error).status);
  expect(statuses).toEqual(['failed', 'incomplete', 'incomplete']);
});
