import { encodeUtf8 } from '../../crypto/encoding.ts';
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
