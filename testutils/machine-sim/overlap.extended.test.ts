// Every overlap of a move and a recovery. simulation.test.ts has a sample.
import { overlaps, PAIRINGS } from './overlap.ts';

test.each(PAIRINGS)(
  'has one winner wherever the $paused pauses, with the move to: $move, and the recovery: $recovery',
  async (pairing) => {
    const outcomes = await Array.fromAsync(overlaps(pairing));
    expect(outcomes.flatMap(({ violation }, at) => (violation ? `${at}: ${violation}` : []))).toEqual([]);
    expect(outcomes.flatMap(({ limits }) => limits)).toEqual([]);
    expect(new Set(outcomes.map(({ winner }) => winner))).toEqual(new Set(['move', 'recovery']));
  },
  600_000,
);
