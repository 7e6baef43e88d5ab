import { BYTES_MAX, CHUNKS_MAX, IN_FLIGHT_MAX, prefetchChunks } from './chunk-prefetch.ts';

const settle = () => new Promise((resolve) => setImmediate(resolve));

function setup(end: number, chunkBytes = 1, failsAt = -1) {
  const requested: number[] = [];
  const stop = new AbortController();
  const bytes = new Uint8Array(chunkBytes);
  function get(first: number) {
    requested.push(first);
    return first === failsAt ? Promise.reject(new Error('failed')) : Promise.resolve({ bytes, first });
  }
  return { requested, stop, read: prefetchChunks(get, { end, signal: stop.signal }) };
}

it('requests each chunk of a scan once, and reports an error at its position', async () => {
  const { requested, read } = setup(1000, 1, 512);
  await read(0, 600);
  await settle();
  expect(await read(256, 600)).toHaveProperty('first', 256);
  await expect(read(512, 600)).rejects.toThrow('failed');
  expect(requested).toEqual([0, 256, 512, 768]);
});

it('bounds the number and size of prefetched chunks', async () => {
  const small = setup(1e6);
  const large = setup(1e6, BYTES_MAX);
  await Promise.all([small.read(0, 1e6), large.read(0, 1e6), settle()]);
  expect([small.requested.length, large.requested.length]).toEqual([1 + CHUNKS_MAX, 1 + IN_FLIGHT_MAX]);
});

it('prefetches neither for a single bundle nor after the scan', async () => {
  const { requested, read, stop } = setup(1e6);
  await read(7, 8);
  stop.abort();
  await read(256, 1e6);
  expect(requested).toEqual([7, 256]);
});

it('lets the event loop run before it returns a prefetched chunk', async () => {
  const { read } = setup(1000);
  await read(0, 1000);
  let hasRun = false;
  setImmediate(() => (hasRun = true));
  await read(256, 1000);
  expect(hasRun).toBe(true);
});
