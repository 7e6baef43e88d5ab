import { QedError } from '../../core/base/errors.ts';
import { OutboxError } from './outbox.ts';
import { problemsOf } from './problems.ts';
import { type RelayStatus } from './relay.ts';

const backlog = { waiting: 1, retained: 0, rejected: 0, retrying: 0, oldestSeconds: 300 };
const working = { hasConnected: true, failure: undefined, appended: 0, backlog, unmeasuredSeconds: 0 };
const failing = (error: QedError, seconds: number) => ({ failure: { error, seconds } });
const database = new OutboxError('store-failed', 'acme');

it.each<[string, Partial<RelayStatus>, string[]]>([
  ['nothing while it delivers', {}, []],
  ['that it has not connected', { hasConnected: false }, ['starting']],
  ['that it has not measured the outbox', { backlog: undefined }, ['starting']],
  ['no brief outage', failing(database, 59), []],
  ['a lasting outage', failing(database, 60), ['database-unavailable']],
  ['an outage since its start', { ...failing(database, 0), hasConnected: false }, ['database-unavailable']],
  ['an outbox that cannot be measured', { unmeasuredSeconds: 60 }, ['database-unavailable']],
  [
    "the node's disk as the log's fault",
    failing(new QedError('store-failed', 'acme'), 60),
    ['log-unavailable'],
  ],
  ['a false proof at once', failing(new QedError('payload-mismatch', 'acme'), 0), ['verification-failed']],
  ['an old outbox', { backlog: { ...backlog, oldestSeconds: 301 } }, ['outbox-old']],
  ['rejected rows', { backlog: { ...backlog, rejected: 1 } }, ['rows-rejected']],
])('reports %s', (_, change, codes) => {
  const problems = problemsOf({ ...working, ...change });
  expect(problems.map(({ code }) => code)).toEqual(codes);
  expect(JSON.stringify(problems)).not.toContain('acme');
});
