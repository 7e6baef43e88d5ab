// Valid proofs that contradict the replica. audit-loop.test.ts has the invalid ones.
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { createProbe, type ProbeKind } from './membership-probes.ts';

const digest = (byte: number) => new Uint8Array(32).fill(byte);
const logged = digest(1);
const random = digest(2);
const other = digest(3);

async function probe(kind: ProbeKind, served: readonly Uint8Array[]) {
  const { trust, membership } = signedLog([served]);
  const alerts: AlertInput[] = [];
  const run = createProbe(kind, {
    log: trust.log,
    primitives: NATIVE,
    client: { membership: (eventDigest) => Promise.resolve(membership(eventDigest)) },
    replica: { distinct: 1, eventNear: () => ({ key: logged, version: 0 }) },
    random: () => random,
    raise: (alert) => void alerts.push(alert),
    isStopped: () => false,
    offer: () => undefined,
    onEnd: () => undefined,
  });
  return { hasPassed: await run(), alerts };
}

it.each([
  ['membership of a random digest at version 1', 'absence', [logged, random]],
  ['that an event is absent', 'presence', [other]],
  ['that an event was first logged at version 1', 'presence', [other, logged]],
] as const)('reports a log that proves %s', async (claim, kind, served) => {
  expect(await probe(kind, [logged])).toEqual({ hasPassed: true, alerts: [] });
  const result = await probe(kind, served);
  expect(result).toMatchObject({
    hasPassed: false,
    alerts: [{ kind: 'inconsistent', code: 'query-mismatch' }],
  });
  expect(result.alerts[0]!.message).toContain(`it proves ${claim}`);
});
