import { getEventListeners } from 'node:events';
import { repeat, sleep } from './sleep.ts';

const HOUR_MS = 3_600_000;

test('sleep resolves when the signal aborts, or has already aborted', async () => {
  const stop = new AbortController();
  const sleeping = sleep(HOUR_MS, stop.signal);
  stop.abort();
  await expect(sleeping).resolves.toBeUndefined();
  await expect(sleep(HOUR_MS, stop.signal)).resolves.toBeUndefined();
});

test('sleep removes its listener', async () => {
  const { signal } = new AbortController();
  await sleep(1, signal);
  expect(getEventListeners(signal, 'abort')).toHaveLength(0);
});

test('stopping a loop waits for the run in progress', async () => {
  let runs = 0;
  const stop = repeat(HOUR_MS, async () => {
    await sleep(5);
    runs += 1;
  });
  await stop();
  expect(runs).toBe(1);
});
