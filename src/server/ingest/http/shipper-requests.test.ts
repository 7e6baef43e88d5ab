import { type FastifyRequest } from 'fastify';
import { QedError } from '../../../core/base/errors.ts';
import { createAppendRecords } from './shipper-requests.ts';
import { createTurns } from '../../http-toolkit/turns.ts';

it('lets other work run while it decodes the records of one part', async () => {
  let hasRun = false;
  setImmediate(() => (hasRun = true));
  function* records(): Generator<string> {
    for (let i = 0; i < 200 && !hasRun; i++) {
      for (const end = performance.now() + 5; performance.now() < end;);
      yield 'slow';
    }
  }
  const request = {
    credential: { name: 'writer' },
    headers: {},
    query: {},
    reauthorize: () => undefined,
  } as unknown as FastifyRequest;
  const append = createAppendRecords(() => Promise.resolve(), createTurns());
  await append(request, { body: new Uint8Array(0), format: undefined, decode: records });
  expect(hasRun).toBe(true);
});

it.each([
  [0, 'nothing was appended'],
  [2, 'the first 20000 records were accepted; for the rest: nothing was appended'],
])('reports the accepted records if part %d fails', async (failing, message) => {
  let parts = 0;
  const error = new QedError('rate-limited', 'nothing was appended', { retryAfterSeconds: 7 });
  const append = createAppendRecords(
    () => (parts++ === failing ? Promise.reject(error) : Promise.resolve()),
    createTurns(),
  );
  const request = {
    credential: { name: 'writer' },
    headers: {},
    query: {},
    reauthorize: () => undefined,
  } as unknown as FastifyRequest;
  const records = Array.from({ length: 25_000 }, () => 'record');
  await expect(
    append(request, { body: new Uint8Array(0), format: undefined, decode: () => records }),
  ).rejects.toMatchObject({
    code: 'rate-limited',
    message,
    retryAfterSeconds: 7,
  });
});
