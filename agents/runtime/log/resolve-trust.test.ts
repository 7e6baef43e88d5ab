import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed } from '../../../testutils/fixtures/signed-log.ts';
import { createLogSigner } from '../../../src/core/crypto/signer.ts';
import { openMemoryStore } from '../../../src/server/storage/memory.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { watchConditions } from '../alerts/conditions.ts';
import { openTrustResolver, watchVkey } from './resolve-trust.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';

const [own, other] = [1, 2].map((seed) => createLogSigner('example.org/log', keyOfSeed(seed)));
const onLearned = (): void => undefined;

it.each(['given', 'observed'])('pins the key that was first %s', async (how) => {
  const store = openMemoryStore();
  const open = (given?: Verifier) => openTrustResolver({ store, given: given && trustKey(given), onLearned });
  const resolver = await open(how === 'given' ? own!.verifier : undefined);
  for (const { vkey } of [own!, other!]) resolver.observe(vkey, 'first seen at a QED URL');
  expect(resolver.log?.vkey).toBe(own!.vkey);
  await store.write([]);
  expect((await open()).log).toMatchObject({ vkey: own!.vkey, how: 'pinned' });
  expect(await codeOfPromise(open(other!.verifier))).toBe('trust-outdated');
});

it.each([
  ["the log's public key", own!, []],
  ['another key of the same origin', other!, [{ kind: 'inconsistent' }]],
  [
    'another origin',
    createLogSigner('example.org/log2', keyOfSeed(2)),
    [{ kind: 'outage', code: 'trust-outdated' }],
  ],
])('judges a node that advertises %s', (_, { vkey }, expected) => {
  const alerts: AlertInput[] = [];
  const conditions = watchConditions({
    raise: (alert) => void alerts.push(alert),
    clear: () => undefined,
    now: () => 0,
  });
  expect(watchVkey(conditions, 'node', vkey, own!.verifier)).toBe(expected.length === 0);
  expect(alerts).toMatchObject(expected);
});
