import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { testDisks } from '../../../testutils/fixtures/test-node.ts';
import { QedError } from '../../core/base/errors.ts';
import { encodeManifest, type WriterMark } from './manifest.ts';
import { MANIFEST } from './object-names.ts';
import { emptyManifest } from './publish/ownership.ts';
import { findSilence, SILENCE_MS_MAX } from './silence.ts';

const DAY_MS = 86_400_000;
const STORE_TIME = Date.UTC(2030, 0, 10, 12);

async function storeWith(writer: WriterMark | undefined, ageMs: number) {
  const store = memoryObjectStore();
  const { signer } = testDisks().identity;
  await store.swap(MANIFEST, encodeManifest({ ...emptyManifest(signer, 1), writer }, signer), undefined);
  return {
    name: 'archive',
    get: (name: string) => store.get(name).then((stored) => stored && { ...stored, ageMs }),
    time: () => Promise.resolve(STORE_TIME),
  };
}

it.each([true, false])("dates the last write by the store's clock, if isRunning is %s", async (isRunning) => {
  const store = await storeWith({ nonce: '00', isRunning }, 3 * DAY_MS);
  const silence = await findSilence(store, SILENCE_MS_MAX.backup);
  expect([silence?.kind, silence?.message]).toEqual([
    'too-long',
    expect.stringContaining('last written 3 days ago, at 2030-01-07T12:00Z,'),
  ]);
});

it('expects no write from a node that is no sole writer', async () => {
  expect(await findSilence(await storeWith(undefined, 3 * DAY_MS), SILENCE_MS_MAX.backup)).toBeUndefined();
});

it('takes an outage for an unknown age, and not for a recent write', async () => {
  const store = { name: 'archive', get: () => Promise.reject(new QedError('unreachable', 'no route')) };
  const silence = await findSilence(store, SILENCE_MS_MAX.backup);
  expect([silence?.kind, silence?.message]).toEqual([
    'unknown',
    expect.stringMatching(/is unknown: no route$/),
  ]);
});
