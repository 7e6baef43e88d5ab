import { setImmediate as nextTurn } from 'node:timers/promises';
import { ThreadShare } from './thread-share.ts';

function openShare() {
  const clock = { time: 0, busy: 0 };
  const share = new ThreadShare({
    now: () => clock.time,
    sleep: (ms) => nextTurn().then(() => void (clock.time += ms)),
  });
  function* steps(count: number, ms: number) {
    for (let step = 0; step < count; step++) {
      clock.time += ms;
      clock.busy += ms;
      yield;
    }
    return clock.time;
  }
  return {
    clock,
    run: (tenant: string, count: number, ms: number) => share.run(tenant, steps(count, ms)),
    share,
  };
}

it.each([
  ['long', 20, 5],
  ['short', 1, 4],
])('gives the %s queries of 100 tenants a quarter of the time', async (_, count, ms) => {
  const { clock, run } = openShare();
  await Promise.all(Array.from({ length: 100 }, (__, n) => run(`t${n}`, count, ms)));
  expect(clock.busy / clock.time).toBeCloseTo(0.25, 1);
});

it.each([
  ['one tenant', 1, 0],
  ['as many tenants', 50, 1_100],
])('runs a cheap query ahead of 50 expensive ones of %s', async (_, tenants, after) => {
  const { clock, run } = openShare();
  const expensive = Array.from({ length: 50 }, (__, n) => run(`t${n % tenants}`, 10, 5 + n / 1_000));
  while (clock.time <= after) await nextTurn();
  const startedAt = clock.time;
  expect((await run('cheap', 1, 0.1)) - startedAt).toBeLessThan(50);
  await Promise.all(expensive);
});

it('continues after a query that throws', async () => {
  const { share, run } = openShare();
  const next = () => {
    throw new Error('broken');
  };
  await expect(share.run('a', { next })).rejects.toThrow('broken');
  expect(await run('a', 1, 1)).toBe(1);
});
