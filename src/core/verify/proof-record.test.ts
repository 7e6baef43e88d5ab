// What a verdict relies on, given how the call has read the log.
import { KIND } from '../protocol/entry-kinds.ts';
import { authenticIn, ProofRecord, type Claim } from './proof-record.ts';

const HOLD = 'the absence of a legal hold or extension';
const claim = (from: number, to: number, usesRules = false): Claim => ({
  complete: { from, to },
  usesRules,
  last: 9,
});

function recordOf(...scanned: readonly (readonly [number, number])[]): ProofRecord {
  const record = new ProofRecord();
  record.readChain({});
  record.readChain({ kind: KIND.rules });
  for (const [from, to] of scanned) record.scan({ from, to });
  return record;
}

it('relies on the index once a chain is read, unless the result says what it claims', () => {
  expect(new ProofRecord().reliance(undefined, false)).toBeUndefined();
  expect(recordOf([0, 9]).reliance(undefined, false)).toBe('completeness');
  expect(recordOf().reliance(authenticIn(9), false)).toBeUndefined();
});

it('needs a scan of every version that a result calls complete', () => {
  expect(recordOf([6, 8], [2, 3], [4, 5]).reliance(claim(2, 8), false)).toBeUndefined();
  expect(recordOf([6, 8], [2, 4]).reliance(claim(2, 8), false)).toBe('completeness');
  expect(recordOf([3, 8]).reliance(claim(2, 8), false)).toBe('completeness');
  expect(recordOf([2, 7]).reliance(claim(2, 8), false)).toBe('completeness');
  expect(recordOf().reliance(claim(5, 4), false)).toBe('completeness');
});

it('needs a scan of the whole log for rules and holds, which log time does not rule out', () => {
  const part = recordOf([4, 9]);
  const whole = recordOf([4, 9], [0, 3]);
  part.excludeByTime({ from: 0, to: 3 });
  for (const record of [part, whole]) record.checkHolds();
  const outcomes = (record: ProofRecord) => [
    record.reliance(claim(0, 9), false),
    record.reliance(claim(0, 9, true), false),
    record.reliance(claim(0, 9), true),
  ];
  expect(outcomes(part)).toEqual([undefined, 'completeness', HOLD]);
  expect(outcomes(whole)).toEqual([undefined, undefined, undefined]);
});

it('does not count a scan that was discarded', () => {
  const record = recordOf([0, 9]);
  record.discardScan();
  expect([record.reliance(claim(0, 9), false), record.isScannedTo(9)]).toEqual(['completeness', false]);
});
