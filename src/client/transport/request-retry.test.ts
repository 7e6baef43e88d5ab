import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { createCaller } from './request-retry.ts';

it('reports the missing leader instead of a node that is down', async () => {
  const problem = { code: 'no-leader', message: 'no leader', hint: 'Use --stale.' };
  const caller = createCaller({
    endpoints: ['http://up', 'http://down'],
    apiKey: undefined,
    attemptMs: 1,
    now: () => 0,
    jitter: () => 0,
    sleep: () => Promise.reject(new Error('retries after the deadline')),
    after: () => () => undefined,
    transport: (_method, url) =>
      url.startsWith('http://up')
        ? Promise.resolve({ status: 503, headers: {}, bytes: encodeUtf8(JSON.stringify(problem)) })
        : Promise.reject(new Error('connection refused')),
  });
  await expect(caller.call({ method: 'GET', path: '/' }, 1)).rejects.toMatchObject({
    code: 'no-leader',
    hint: problem.hint,
  });
});

it('promises no safe retry after a recovery, which forgets idempotency keys', async () => {
  const problem = { code: 'trust-outdated', message: 'another origin' };
  let attempts = 0;
  const caller = createCaller({
    endpoints: ['http://node'],
    apiKey: undefined,
    attemptMs: 1_000,
    now: () => 0,
    jitter: () => 0,
    sleep: () => Promise.resolve(),
    after: () => () => undefined,
    transport: () =>
      ++attempts === 1
        ? Promise.reject(new Error('the response is lost'))
        : Promise.resolve({ status: 409, headers: {}, bytes: encodeUtf8(JSON.stringify(problem)) }),
  });
  const headers = { 'idempotency-key': 'order-1' };
  const hint: unknown = expect.stringMatching(/^A recovery .* check whether the events are in the log/);
  await expect(
    caller.call({ method: 'POST', path: '/events', headers, isWrite: true }, 10_000),
  ).rejects.toMatchObject({ code: 'outcome-unknown', hint });
});
