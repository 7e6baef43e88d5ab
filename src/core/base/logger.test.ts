import { QedError } from './errors.ts';
import { logThrottled, progressLog } from './logger.ts';
import { loggerTo } from '../../../testutils/fixtures/silent-logger.ts';
it('throttles by message and error code', () => {
  const lines: string[] = [];
  const logger = loggerTo((line) => lines.push(line));
  logger.level = 'info';
  logThrottled(logger, 'warn', 'retrying', new QedError('busy', 'first'));
  logThrottled(logger, 'warn', 'retrying', new QedError('busy', 'second'));
  logThrottled(logger, 'warn', 'retrying', new QedError('no-leader', 'third'));
  logThrottled(logger, 'warn', 'other');
  expect(lines).toEqual(['retrying: first (busy)', 'retrying: third (no-leader)', 'other']);
});

it('shows the progress of long work every ten seconds', () => {
  const lines: string[] = [];
  const logger = loggerTo((line) => lines.push(line));
  logger.level = 'info';
  const now = jest.spyOn(performance, 'now').mockReturnValue(0);
  const show = progressLog(logger);
  for (let seconds = 1; seconds < 30; seconds++) {
    now.mockReturnValue(1_000 * seconds);
    show({ step: 'fetched', events: seconds, of: 30 });
  }
  now.mockRestore();
  expect(lines).toEqual(['fetched 10 of 30 events', 'fetched 20 of 30 events']);
});
