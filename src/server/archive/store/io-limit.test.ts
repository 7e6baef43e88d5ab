import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { createIoLimit } from './io-limit.ts';

it('times out a hung operation, keeps its slot, and never starts those that expired in the queue', async () => {
  const clock = virtualClock();
  const limit = createIoLimit({ concurrency: 1, timeoutMs: 1_000, clock });
  let release = (): void => undefined;
  let started = 0;
  const count = () => Promise.resolve(++started);
  const hung = codeOfPromise(limit('write', () => new Promise<void>((resolve) => (release = resolve))));
  await clock.run();
  const queued = codeOfPromise(limit('read', count));
  await clock.run();
  expect([await hung, await queued]).toEqual(['store-stalled', 'store-stalled']);
  release();
  expect(await limit('read', count)).toBe(1);
});

it('gives an operation the whole timeout after its wait in the queue', async () => {
  const clock = virtualClock();
  const limit = createIoLimit({ concurrency: 1, timeoutMs: 1_000, clock });
  const write = () => limit('write', () => new Promise<void>((resolve) => void clock.after(600, resolve)));
  const outcomes = Promise.allSettled([write(), write()]);
  await clock.run();
  expect((await outcomes).map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled']);
});
