import pino from 'pino';
import { administrators, withApi } from '../../testutils/fixtures/api-client.ts';
import { QedError } from '../base/errors.ts';
import { AuthFailures } from './auth-failures.ts';

function recordLog() {
  const lines: { addresses?: object }[] = [];
  return {
    lines,
    logger: pino({ level: 'warn' }, { write: (line) => lines.push(JSON.parse(line) as object) }),
  };
}

it('logs and throttles wrong keys by default, but not a valid key at the same address', async () => {
  const { lines, logger } = recordLog();
  await withApi({ api: { access: administrators('root'), logger } }, async ({ app }) => {
    const send = (key: string, url = '/events', remoteAddress = '192.0.2.1') =>
      app.inject({ method: 'POST', url, body: { event: 'a' }, headers: { 'api-key': key }, remoteAddress });
    for (let i = 0; i < 100; i++) expect((await send(`guess${i}`)).statusCode).toBe(401);
    for (const url of ['/events', '/v1/logs']) {
      const { statusCode, headers } = await send('guess', url);
      expect(statusCode).toBe(429);
      expect(Number(headers['retry-after'])).toBeGreaterThan(1);
    }
    expect((await send('root')).statusCode).toBe(201);
    expect((await send('guess', '/events', '192.0.2.2')).statusCode).toBe(401);
  });
  expect(lines).toMatchObject([
    { address: '192.0.2.1' },
    { failures: 103, throttled: 2, addresses: { '192.0.2.1': 102, '192.0.2.2': 1 } },
  ]);
  expect(JSON.stringify(lines)).not.toContain('guess');
});

it('bounds the addresses that it counts and logs, and forgets them after the summary', () => {
  const { lines, logger } = recordLog();
  const failures = new AuthFailures(logger, 1);
  const error = new QedError('unauthorized', 'invalid API key');
  for (let i = 0; i < 5_000; i++) failures.record(`2001:db8::${i}`, error);
  failures.flush();
  expect(lines).toMatchObject([{}, { failures: 5_000, addresses: { 'other addresses': 4_000 } }]);
  expect(Object.keys(lines[1]!.addresses!)).toHaveLength(10);
  expect(failures.record('2001:db8::0', error)).toBe(error);
  failures.flush();
});
