import { once } from 'node:events';
import { type ServerResponse } from 'node:http';
import { PassThrough } from 'node:stream';
import { createBodyMemoryLimit } from './body-memory-limit.ts';

const newResponse = () => new PassThrough() as unknown as ServerResponse;

it('ignores chunks and errors that arrive after the response', async () => {
  const limit = createBodyMemoryLimit(10);
  const body = new PassThrough();
  const response = newResponse();
  const counted = limit.reserveStreaming(body, response).resume();
  await once(response.destroy(), 'close');
  body.end('late');
  await once(counted, 'end');
  expect(() => limit.reserve(10, newResponse())).not.toThrow();
  expect(() => counted.emit('error', new Error('late'))).not.toThrow();
});

it('holds streamed chunks until the response ends', async () => {
  const limit = createBodyMemoryLimit(10);
  const response = newResponse();
  await once(limit.reserveStreaming(new PassThrough().end('body'), response).resume(), 'end');
  expect(() => limit.reserve(10, newResponse())).toThrow('memory limit');
  await once(response.destroy(), 'close');
  expect(() => limit.reserve(10, newResponse())).not.toThrow();
});

it('counts all copies of a body once it has ended, and refuses it then if they do not fit', async () => {
  const limit = createBodyMemoryLimit(10, 5);
  const slow = new PassThrough();
  const fast = new PassThrough();
  const response = newResponse();
  const slowCounted = limit.reserveStreaming(slow, newResponse());
  slow.write('12345678');
  await once(slowCounted, 'data');
  await once(limit.reserveStreaming(fast.end('12345678'), response).resume(), 'end');
  slow.end();
  await expect(once(slowCounted, 'end')).rejects.toMatchObject({ code: 'busy' });
  expect(() => limit.reserve(3, newResponse())).toThrow('memory limit');
  await once(response.destroy(), 'close');
  expect(() => limit.reserve(10, newResponse())).not.toThrow();
  expect(() => limit.reserve(1, newResponse())).toThrow('memory limit');
});
