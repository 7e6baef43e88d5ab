// How long the tasks that call `pause` hold the thread, on a clock that only work advances.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { nodeCodec } from './codec-node.ts';

const TURNS = 60;
let now = 0;

/** Returns the milliseconds that the tasks take in the last turns of the event loop. */
async function backgroundMsPerTurn(tasks: number, requestsMsIn: (turn: number) => number): Promise<number[]> {
  now += 1_000;
  const clock = jest.spyOn(performance, 'now').mockImplementation(() => now);
  const taken: number[] = [];
  let backgroundMs = 0;
  async function work(): Promise<void> {
    while (taken.length < TURNS) {
      await nodeCodec.pause();
      now += 1;
      backgroundMs += 1;
    }
  }
  // Like requests, this runs before the tasks in each turn.
  async function serve(): Promise<void> {
    while (taken.length < TURNS) {
      await nextTurn();
      taken.push(backgroundMs);
      backgroundMs = 0;
      now += requestsMsIn(taken.length);
    }
  }
  try {
    await Promise.all([serve(), ...Array.from({ length: tasks }, work)]);
  } finally {
    clock.mockRestore();
  }
  return [...new Set(taken.slice(TURNS / 2))];
}

it.each([1, 4, 16])('keeps the turns of a quiet node short, although %d tasks run at once', async (tasks) => {
  expect(await backgroundMsPerTurn(tasks, () => 1)).toEqual([10 * tasks]);
});

it.each([
  [1, 60, 30],
  [4, 60, 120],
  [1, 1_000, 100],
])('gives %d tasks beside %d ms of requests %d ms', async (tasks, requestsMs, expected) => {
  expect(await backgroundMsPerTurn(tasks, () => requestsMs)).toEqual([expected]);
});

it('does not double a single long turn, such as one with a garbage collection', async () => {
  const taken = await backgroundMsPerTurn(4, (turn) => (turn === TURNS - 20 ? 400 : 1));
  expect(Math.max(...taken)).toBeLessThan(60);
});

it('gives a task its share although only every fourth turn has requests', async () => {
  expect(await backgroundMsPerTurn(1, (turn) => (turn % 4 === 0 ? 400 : 0))).toEqual([50]);
});
