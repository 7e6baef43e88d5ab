import { closing, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { CLOSING_WAIT_MS, createClosingWait } from './closing-wait.ts';

it('waits a limited time for the request to cosign the closing', () => {
  const log = signedLog([secret, closing]);
  const [open, closed] = [0, 1].map((version) => parseSignedSnapshot(log.signedSnapshot(version)));
  let now = 0;
  const isWaiting = createClosingWait(() => now);
  expect(isWaiting(open, 0)).toBe(false);
  now += CLOSING_WAIT_MS;
  expect([isWaiting(closed, 1), isWaiting(closed, 2)]).toEqual([true, false]);
  now += CLOSING_WAIT_MS;
  expect(isWaiting(closed, 1)).toBe(false);
});
