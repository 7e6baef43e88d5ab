import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { trackReadiness } from '../runtime/readiness.ts';
import { createChecks } from './checks.ts';

const { log } = signedLog([]).trust;
const ignore = (): void => undefined;

function open() {
  const alerts: AlertInput[] = [];
  const now = () => 0;
  const conditions = watchConditions({ raise: (alert) => void alerts.push(alert), clear: ignore, now });
  const checks = createChecks({
    log,
    conditions,
    client: { failover: ignore },
    readiness: trackReadiness(now),
    isEmpty: () => false,
    onFatal: ignore,
  });
  const failWith = (code: ErrorCode) =>
    checks.attempt('list', () => Promise.reject(new QedError(code, 'no')));
  return { checks, conditions, alerts, failWith };
}

it.each([
  ['unauthorized', 'outage'],
  ['history-mismatch', 'inconsistent'],
] as const)('reports %s at once as %s, until the check passes', async (code, kind) => {
  const { checks, conditions, alerts, failWith } = open();
  expect(await failWith(code)).toBe(false);
  expect(alerts).toMatchObject([{ kind, code, message: 'cannot verify the list of example.org/log: no' }]);
  expect(await checks.attempt('list', () => Promise.resolve(true))).toBe(true);
  expect(conditions.open()).toEqual([]);
});

it('neither passes nor reports a check that fails during shutdown', async () => {
  const { checks, alerts, failWith } = open();
  await checks.close();
  expect([await failWith('history-mismatch'), alerts]).toEqual([false, []]);
});

it('prints no warning while many loops and requests wait', async () => {
  const { checks } = open();
  const onWarning = jest.fn();
  process.on('warning', onWarning);
  await Promise.all(Array.from({ length: 16 }, () => sleep(1, checks.signal)));
  process.off('warning', onWarning);
  expect(onWarning).not.toHaveBeenCalled();
});
