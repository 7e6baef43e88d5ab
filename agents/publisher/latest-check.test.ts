// The publisher is healthy only while it reaches the log and receives what the log has signed.
import { QedError } from '../../src/base/errors.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { createLatestCheck } from './latest-check.ts';

const log = signedLog([1, 2, 3].map((byte) => [new Uint8Array(32).fill(byte)]));

function setUp() {
  const at = { now: 0, served: 0 as number | undefined, versionLast: 0, open: new Set<string>() };
  const check = createLatestCheck({
    log: log.trust.log,
    primitives: NATIVE,
    journal: at,
    latest: () =>
      at.served === undefined
        ? Promise.reject(new QedError('unreachable', 'no response'))
        : Promise.resolve(parseSignedSnapshot(log.signedSnapshot(at.served))),
    conditions: watchConditions({
      raise: ({ kind, subject }) => void at.open.add(`${kind} ${subject}`),
      clear: (kind, subject) => void at.open.delete(`${kind} ${subject}`),
      now: () => at.now,
    }),
  });
  async function after(ms: number, change: Partial<typeof at> = {}): Promise<readonly string[]> {
    Object.assign(at, change, { now: at.now + ms });
    await check();
    return [...at.open];
  }
  return after;
}

it('reports a signed head that is never listed, even if the log withdraws it', async () => {
  const after = setUp();
  expect(await after(0, { served: 2 })).toEqual([]);
  expect(await after(60_000, { served: 0 })).toEqual(['stale head']);
  expect(await after(0, { versionLast: 2 })).toEqual([]);
});

it('does not report a log that is always slightly ahead', async () => {
  const after = setUp();
  expect(await after(0, { served: 1 })).toEqual([]);
  expect(await after(50_000, { served: 2, versionLast: 1 })).toEqual([]);
  expect(await after(50_000)).toEqual([]);
});

it('reports an unreachable log', async () => {
  const after = setUp();
  expect([await after(0, { served: undefined }), await after(15_000)]).toEqual([[], ['outage log']]);
  expect(await after(0, { served: 0 })).toEqual([]);
});
