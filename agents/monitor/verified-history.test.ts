import { createLogKey, keyAfter } from '../../src/crypto/log-key.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { memoryDisk, openMemoryStore } from '../../src/storage/memory.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { openConsistencyChecker } from './consistency-checks.ts';
import { createSizeWatermarks } from './size-watermarks.ts';
import { openVerifiedHistory } from './verified-history.ts';

const log = logOf(10);
const old = log.trust.log;
const next = signedLog([[new Uint8Array(32)]], { seed: 2 }).trust.log;

it.each([
  { version: 3, codes: ['retired-key-misused'], unproven: 0 },
  { version: 9, codes: [], unproven: 1 },
])('keeps its head if the key is rotated at $version during a proof', async ({ version, ...expected }) => {
  const key = createLogKey(old);
  const alerts: AlertInput[] = [];
  const raise = (alert: AlertInput): void => void alerts.push(alert);
  const now = (): number => 0;
  function prove(): Promise<undefined> {
    key.update(keyAfter(old, [{ old, next, until: 0, version, event: new Uint8Array(0) }]));
    return Promise.resolve(undefined);
  }
  const shared = { log: key.verifier, primitives: NATIVE, state: openMemoryStore(memoryDisk()) };
  const history = openVerifiedHistory({
    ...shared,
    provers: () => [{ url: 'http://a', client: { covering: () => Promise.reject(new Error()) }, prove }],
    before: () => Promise.resolve(undefined),
  });
  const checker = openConsistencyChecker({
    ...shared,
    history,
    raise,
    now,
    conditions: watchConditions({ now, raise, clear: () => undefined }),
    watermarks: createSizeWatermarks(now),
    maxOutageMs: 60_000,
  });
  for (const at of [1, 7]) await checker.verify(parseSignedSnapshot(log.signedSnapshot(at)));
  await checker.retry();
  expect(history.head?.snapshot.version).toBe(1);
  expect({ codes: alerts.map(({ code }) => code), unproven: checker.unproven() }).toEqual(expected);
});
