import { openHead } from '../../src/core/verify/head.ts';
import { trustKey } from '../../src/core/verify/trust.ts';
import { codeOf } from '../../testutils/fixtures/error-code.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { compareWithHead } from './compare-head.ts';

const logEndingWith = (last: number) => signedLog([1, last].map((byte) => [new Uint8Array(32).fill(byte)]));

it.each([
  [2, 'accepted'],
  [3, 'consistency-mismatch'],
])('compares every verified checkpoint with the head (%#)', (last, expected) => {
  const real = logEndingWith(2);
  const other = logEndingWith(last);
  const heads = [0, 1].map((version) =>
    openHead(trustKey(real.trust.log), other.signedSnapshot(version).checkpoint, 'saved'),
  );
  expect(codeOf(() => compareWithHead(heads, real.signedSnapshot(1), trustKey(real.trust.log)))).toBe(
    expected,
  );
});

it('does not hold a head of a later key against a file that a recovery may have lost', () => {
  const old = logEndingWith(2);
  const next = signedLog(
    [1, 3].map((byte) => [new Uint8Array(32).fill(byte)]),
    { origin: 'example.org/next', seed: 2 },
  );
  const before = trustKey(old.trust.log);
  const past = [
    { verifier: old.trust.log, size: 1, root: old.snapshots[0]!.historyDigest, isRevoked: false },
  ];
  const file = openHead(before, old.signedSnapshot(1).checkpoint, 'saved');
  for (const trust of [before, { ...trustKey(next.trust.log), past }])
    expect(compareWithHead([file], next.signedSnapshot(1), trust)).toEqual(['stored-head']);
});
