// Requests that no receipt can prove. Forgeries are in the vectors: see event-vectors.test.ts.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { verifyReceipt } from '../../../../testutils/fixtures/verify-receipt.ts';
import { H, hex, IDEMPOTENCY_KEY, ReferenceLog, START, unhex } from '../../../../testutils/reference/log.ts';
import { type SentEvent } from './receipt-verify.ts';

const log = new ReferenceLog();
const response = log.append([{ payload: 'x' }]);
const sent = { payloadDigest: unhex(H(hex('x'))), isPayloadSent: true };
const verify = (events: readonly SentEvent[]) =>
  verifyReceipt(
    response,
    { events, idempotencyKey: unhex(IDEMPOTENCY_KEY), now: START },
    { log: log.signer.verifier },
  );

it('accepts the request that was logged', () => {
  expect(verify([sent]).versions).toEqual([0, 0]);
});

it.each<[string, SentEvent[], string, string]>([
  ['no events', [], 'batch-empty', 'at least one event'],
  ['a short digest', [{ ...sent, payloadDigest: new Uint8Array(31) }], 'digest-malformed', '32 bytes'],
  ['more events than the snapshot has', [sent, sent], 'receipt-mismatch', 'exceed the snapshot'],
])('rejects a request with %s', (_, events, code, reason) => {
  expect(codeOf(() => verify(events))).toBe(code);
  expect(() => verify(events)).toThrow(reason);
});
