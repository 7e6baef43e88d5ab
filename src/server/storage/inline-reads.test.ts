import { setImmediate as nextTurn } from 'node:timers/promises';
import { createInlineReads } from './inline-reads.ts';

/** Starts `count` reads in each of 100 turns, 10 ms apart. */
async function simulate(count: number, readMs: (index: number) => number) {
  let time = 0;
  let index = 0;
  let pooled = 0;
  const callbacks: (() => void)[] = [];
  const inline = createInlineReads({ now: () => time, soon: (run) => void callbacks.push(run) });
  function read(): Uint8Array {
    time += readMs(index++);
    return new Uint8Array(0);
  }
  const blockedMs: number[] = [];
  for (let turn = 0; turn < 100; turn++) {
    time = 10 * turn;
    for (const run of callbacks.splice(0)) run();
    for (let i = 0; i < count; i++) void inline(read).then((bytes) => (pooled += bytes ? 0 : 1));
    await nextTurn();
    blockedMs.push(time - 10 * turn);
  }
  return { blockedMs, pooled };
}

it('reads cached bytes for 3 ms in each turn, and defers the other reads', async () => {
  const { blockedMs, pooled } = await simulate(25, () => 0.125);
  expect(new Set(blockedMs)).toEqual(new Set([3]));
  expect(pooled).toBe(0);
});

it('does not mistake an occasional pause for a slow disk', async () => {
  expect(await simulate(10, (index) => (index % 50 === 49 ? 5 : 0))).toMatchObject({ pooled: 0 });
});

it('waits for a slow disk once at a time, and for at most 2 % of the time', async () => {
  const { blockedMs } = await simulate(100, () => 0.5);
  expect(Math.max(...blockedMs)).toBe(0.5);
  expect(blockedMs.reduce((sum, ms) => sum + ms)).toBeLessThanOrEqual(20);
});

it('backs off after two slow reads, however many were fast before', async () => {
  const { blockedMs } = await simulate(100, (index) => (index < 1000 ? 0 : 0.5));
  expect(Math.max(...blockedMs)).toBe(1);
});
