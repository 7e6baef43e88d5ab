// The publisher is healthy only while it reaches the log and receives what the log has signed.
import { QedError } from '../../src/base/errors.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { trackReadiness } from '../runtime/readiness.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { createLatestCheck } from './latest-check.ts';

const log = signedLog([1, 2, 3].map((byte) => [new Uint8Array(32).fill(byte)]));
const fork = signedLog([1, 4, 5].map((byte) => [new Uint8Array(32).fill(byte)]));

function setUp(readiness = trackReadiness(() => 0)) {
  const at = { now: 0, from: log, served: 0 as number | undefined, versionLast: 0, open: new Set<string>() };
  const check = createLatestCheck({
    log: log.trust.log,
    primitives: NATIVE,
    journal: {
      get versionLast() {
        return at.versionLast;
      },
      line: (version) =>
        version <= at.versionLast ? JSON.stringify(log.signedSnapshot(version)) : undefined,
    },
    readiness,
    onCurrent: () => undefined,
    failover: () => undefined,
    onContradiction: ({ other }) => void at.open.add(`fork at ${other.snapshot.version}`),
    latest: () =>
      at.served === undefined
        ? Promise.reject(new QedError('unreachable', 'no response'))
        : Promise.resolve(parseSignedSnapshot(at.from.signedSnapshot(at.served))),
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
  expect(await after(0, { served: 2, versionLast: 2 })).toEqual([]);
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

it.each([
  ['the journal', { versionLast: 2, served: 2 }, { from: fork }],
  ['an earlier head', { served: 2 }, { from: fork }],
  ['a later snapshot in the journal', { served: 2, from: fork }, { served: undefined, versionLast: 2 }],
])('reports a head that contradicts %s', async (_name, first, second) => {
  const after = setUp();
  expect([await after(0, first), await after(0, second)]).toEqual([[], ['fork at 2']]);
});

it('reports a rollback', async () => {
  const after = setUp();
  await after(0, { served: 2, versionLast: 2 });
  expect([await after(0, { served: 1 }), await after(10_000)]).toEqual([[], ['stale log']]);
  expect(await after(0, { served: 2 })).toEqual([]);
});

it('does not report a node that is always slightly behind', async () => {
  const after = setUp();
  await after(0, { versionLast: 1 });
  expect(await after(9_000)).toEqual([]);
  expect(await after(9_000, { served: 1, versionLast: 2 })).toEqual([]);
  expect(await after(9_000)).toEqual([]);
});

it.each([
  ['unreachable', { served: undefined }],
  ['rolled back', { versionLast: 2 }],
  ['ahead of the journal', { served: 2 }],
])('is not ready at startup while the log is %s', async (_name, change) => {
  const readiness = trackReadiness(() => 0);
  const after = setUp(readiness);
  await after(0, change);
  expect(readiness.unmet()).toMatchObject([{ check: 'log' }]);
  await after(0, { served: 2, versionLast: 2 });
  expect(readiness.unmet()).toEqual([]);
});
