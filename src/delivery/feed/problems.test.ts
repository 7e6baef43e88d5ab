import { QedError } from '../../core/base/errors.ts';
import { type DaemonStatus, type ProblemSource } from './daemon.ts';
import { problemsOf } from './problems.ts';

const cause = new QedError('unreachable', 'acme');
const working: DaemonStatus = {
  size: 0,
  list: { readAt: 0, error: undefined },
  violation: undefined,
  quiet: undefined,
  problem: undefined,
  warning: undefined,
  delivered: 0,
  failures: 0,
};
const failing = (source: ProblemSource, since = 0) => ({ problem: { source, cause, since } });

it.each<[string, Partial<DaemonStatus>, string[]]>([
  ["nothing for a quiet log, or for customers' faults", { quiet: cause, warning: cause, failures: 9 }, []],
  ['that it has not read the log', { size: undefined }, ['starting']],
  ['no brief outage', failing('log', 1), []],
  ['a lasting outage', failing('log'), ['log-unavailable']],
  [
    'a list that it has never read',
    { ...failing('list', 1), list: { readAt: undefined, error: cause } },
    ['list-unreadable'],
  ],
  ['a failed verification', { violation: cause }, ['verification-failed']],
])('reports %s', (_, change, codes) => {
  const problems = problemsOf({ ...working, ...change }, 60_000);
  expect(problems.map(({ code }) => code)).toEqual(codes);
  expect(JSON.stringify(problems)).not.toContain('acme');
});
