import { checkHistory, porcupineSkipReason, withStaleRead, type Operation } from './linearizability.ts';

const append = (start: number, end: number, version: number): Operation => ({
  kind: 'append',
  start,
  end,
  version,
  size: version + 1,
});
const read = (start: number, end: number, size: number): Operation => ({ kind: 'read', start, end, size });

/** Concurrent appends that commit out of order, reads during them, and an unrecorded writer. */
const VALID = [
  append(2, 5, 0),
  read(3, 4, 0),
  read(6, 7, 1),
  append(1, 8, 1),
  read(9, 10, 4),
  append(11, 12, 6),
];

const skipReason = porcupineSkipReason();

(skipReason === undefined ? it : it.skip).each([
  ['a linearizable history', 'Ok', VALID],
  ['the same history with a stale read', 'Illegal', withStaleRead(VALID)],
  ['non-monotonic reads', 'Illegal', [append(1, 9, 0), read(2, 3, 1), read(4, 5, 0)]],
  ['a read of a future append', 'Illegal', [read(1, 2, 1), append(3, 4, 0)]],
  ['two appends at one version', 'Illegal', [append(1, 3, 0), append(2, 4, 0)]],
])(
  `Porcupine reports %s as %s${skipReason === undefined ? '' : ` (skipped, ${skipReason})`}`,
  async (_name, expected, history) => {
    expect(await checkHistory(history)).toBe(expected);
  },
  180_000,
);
