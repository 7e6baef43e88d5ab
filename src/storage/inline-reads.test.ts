import { createInlineReads } from './inline-reads.ts';

/** Tries 100 reads in each of 100 turns, 10 ms apart. Returns the blocked time of each turn. */
function blockedMs(readMs: number): number[] {
  let time = 0;
  const callbacks: (() => void)[] = [];
  const inline = createInlineReads({ now: () => time, soon: (run) => void callbacks.push(run) });
  function read(): Uint8Array {
    time += readMs;
    return new Uint8Array(0);
  }
  return Array.from({ length: 100 }, (_, turn) => {
    time = 10 * turn;
    for (let i = 0; i < 100; i++) inline(read);
    for (const run of callbacks.splice(0)) run();
    return time - 10 * turn;
  });
}

it('reads cached bytes for at most 5 ms in each turn', () => {
  expect(new Set(blockedMs(0.125))).toEqual(new Set([5]));
});

it('waits for a slow disk once at a time, and for at most 2 % of the time', () => {
  const blocked = blockedMs(0.5);
  expect(Math.max(...blocked)).toBe(0.5);
  expect(blocked.reduce((sum, ms) => sum + ms)).toBeLessThanOrEqual(20);
});
