import { type FileContent } from '../../src/client/verify-file.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/protocol/proofs/verify.ts';
import { type Pins } from './pinned-keys.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { compareWithHead, recordCheckpoints } from './compare-head.ts';

const logEndingWith = (last: number) => signedLog([1, last].map((byte) => [new Uint8Array(32).fill(byte)]));

it.each([
  [2, 'accepted'],
  [3, 'consistency-mismatch'],
])('compares every verified checkpoint with the head (%#)', async (last, expected) => {
  const [real, other] = [logEndingWith(2), logEndingWith(last)];
  const pins = {
    otherKeys: () => [],
    headStore: () => ({ load: () => Promise.resolve(real.signedSnapshot(1)) }),
  } as unknown as Pins;
  const content = {
    kind: 'membership',
    ...parseSignedSnapshot(real.signedSnapshot(0)),
  } as unknown as FileContent;
  const { primitives, signed } = recordCheckpoints();
  // Like the checkpoint of an erasure after the file's own.
  checkSignedSnapshot(parseSignedSnapshot(other.signedSnapshot(1)), real.trust, primitives);
  const compared = compareWithHead({ kind: 'proof', json: {} }, content, signed, real.trust.log, pins);
  expect(await codeOfPromise(compared)).toBe(expected);
});
