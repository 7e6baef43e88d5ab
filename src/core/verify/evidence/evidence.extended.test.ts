// Evidence about a batch of the maximum size.
import { claimFalseBatch } from '../../../../testutils/adversarial/forgeries/false-batch-claim.ts';
import { forgedLog } from '../../../../testutils/adversarial/forgeries/forged-log.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { NATIVE, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { concat } from '../../crypto/encoding.ts';
import { entryAt } from '../../trees/history/reader.ts';
import { verifyEvidence } from './verify.ts';

describe('a hyper tree that is not derived from the log', () => {
  it('is proven without a batch boundary after 10,000 events', () => {
    const random = seededRandom(10);
    const honest = signedLog(
      [1, 10_000, 5].map((count) => Array.from({ length: count }, () => random.bytes(32))),
    );
    const last = entryAt(honest.balloon.view, 10_005).subarray(32);
    const of = forgedLog(honest, (entry, version) =>
      version === 0 ? entry : concat(entry.subarray(0, 32), last),
    );
    expect(verifyEvidence(claimFalseBatch(of, 1, 10_001, 10_005), honest.trust, NATIVE).conclusive).toBe(
      true,
    );
  });
});
