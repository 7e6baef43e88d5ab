import { PassThrough } from 'node:stream';
import { INTERRUPTION, untilStopped } from './stream-input.ts';

it('drains an open pipe after a stop, and does not report a regular end', async () => {
  const pipe = new PassThrough();
  pipe.write('buffered');
  const chunks = untilStopped(pipe, AbortSignal.abort())[Symbol.asyncIterator]();
  expect(String((await chunks.next()).value)).toBe('buffered');
  await expect(chunks.next()).rejects.toBe(INTERRUPTION);
  pipe.end();
});
