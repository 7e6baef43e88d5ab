import { QedError } from './errors.ts';
import { logThrottled } from './logger.ts';
import { loggerTo } from '../../testutils/fixtures/silent-logger.ts';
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
