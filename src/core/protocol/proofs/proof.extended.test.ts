// Mutates the proofs of logs with many sizes, duplicates, and keys that share up to 255 bits.
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { digestBatches, digestNear, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { attackIncrementals, attackMemberships, attackSnapshots, queries } from './proof.suite.ts';

const random = seededRandom(2026);

describe('a mutated proof is rejected', () => {
  const shapes: number[][] = [[1], [2], [1, 1, 1], [3, 1], [1, 2, 5], [9, 8], [40, 1], [250, 6], [256, 1]];

  it.each(shapes.map((counts) => [counts.join(' + '), counts] as const))(
    'in a log of %s events',
    (_name, counts) => {
      const batches = digestBatches(random, counts);
      const log = signedLog(batches);
      const { wrong } = attackMemberships(log, queries(random, batches.flat(), 1));
      expect(wrong).toEqual([]);
      expect([...attackSnapshots(log), ...attackIncrementals(log)]).toEqual([]);
    },
  );

  it.each([255, 254, 200, 7])('where two keys share %d bits', (bits) => {
    const first = random.bytes(32);
    const second = digestNear(random, first, bits);
    const log = signedLog([[first], [second, random.bytes(32)]]);
    const third = digestNear(random, first, bits - 1);
    const { wrong, kinds } = attackMemberships(log, [second, third]);
    expect(wrong).toEqual([]);
    expect(kinds).toContain('present');
  });

  it('in a log of random growth, between any two snapshots', () => {
    const log = signedLog(digestBatches(random, [1, 1, 2, 3, 1, 5, 4, 1, 14, 1, 31, 1]));
    expect(attackIncrementals(log)).toEqual([]);
  });
});
