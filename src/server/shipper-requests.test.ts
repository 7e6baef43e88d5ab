import { type FastifyRequest } from 'fastify';
import { createAppendRecords } from './shipper-requests.ts';

it('lets other work run while it decodes the records of one part', async () => {
  let hasRun = false;
  setImmediate(() => (hasRun = true));
  function* records(): Generator<string> {
    for (let i = 0; i < 200 && !hasRun; i++) {
      for (const end = performance.now() + 5; performance.now() < end;);
      yield 'slow';
    }
  }
  const request = { credential: { name: 'writer' }, headers: {}, query: {} } as unknown as FastifyRequest;
  const append = createAppendRecords(() => Promise.resolve());
  await append(request, { body: new Uint8Array(0), format: undefined, records: records() });
  expect(hasRun).toBe(true);
});
