import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { keyOfSeed } from '../../../../testutils/fixtures/signed-log.ts';
import { randomBytes } from 'node:crypto';
import { createLogSigner } from '../../../core/crypto/signer.ts';
import { encodeManifest, parseManifest } from '../manifest.ts';
import { MANIFEST } from '../object-names.ts';
import { runSteps, storeEffects, type Effects } from './effects.ts';
import { ManifestWriter } from './manifest-writer.ts';
import { emptyManifest } from './ownership.ts';
import { type OwnWrites } from './sole-writer.ts';

const signer = createLogSigner('example.org/log', keyOfSeed(1));
const OTHER_WRITER = /another machine has written/;

interface Disk {
  writes?: OwnWrites;
}

/** A bucket in which the set-up has created the log. */
function setUp() {
  const store = memoryObjectStore();
  store.content.set(MANIFEST, encodeManifest(emptyManifest(signer, 0), signer));
  /** A new process on the disk. Without one, it is a plain node. */
  function start(disk?: Disk) {
    const writer = new ManifestWriter({ location: 'bucket', signer, random: randomBytes, isSole: !!disk });
    const effects: Effects = {
      ...storeEffects(store),
      readFloor: () => Promise.resolve(0),
      raiseFloor: () => Promise.resolve(),
      isPrefix: () => Promise.resolve(true),
      hasEvicted: () => Promise.resolve(false),
      readOwnWrites: () => Promise.resolve(disk?.writes),
      saveOwnWrites: (writes) => Promise.resolve(void Object.assign(disk!, { writes })),
    };
    const step = (name: 'claim' | 'claimDamaged' | 'confirm' | 'fence' | 'resign') => () =>
      runSteps(writer[name](), effects);
    const repair = () => step('claimDamaged')().then(step('fence'));
    return { claim: step('claim'), confirm: step('confirm'), resign: step('resign'), repair };
  }
  return { store, start, manifest: () => parseManifest(store.content.get(MANIFEST)!) };
}

it('lets only the first of two machines with the same disk claim the archive, even in a race', async () => {
  const { start } = setUp();
  const disk: Disk = {};
  await start(disk).claim();
  const disks = [{ ...disk }, { ...disk }];
  const results = await Promise.allSettled(disks.map((one) => start(one).claim()));
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected']);
  // The loser has attempted the same manifest, except for the nonce.
  await expect(start(disks[1]).claim()).rejects.toThrow(OTHER_WRITER);
  await start(disks[0]).claim();
});

it('outdates a copy of its disk with an idle check', async () => {
  const { start } = setUp();
  const disk: Disk = {};
  const original = start(disk);
  await original.claim();
  const copy = { ...disk };
  await original.confirm();
  await expect(start(copy).claim()).rejects.toThrow(OTHER_WRITER);
  await expect(start(copy).repair()).rejects.toThrow(OTHER_WRITER);
  await original.confirm();
});

it.each([
  ['a copy', (disk: Disk) => ({ ...disk })],
  ['a plain node', () => undefined],
])('names %s that has taken the archive at its next write, and never takes it back', async (_, diskOf) => {
  const { start } = setUp();
  const disk: Disk = {};
  const original = start(disk);
  await original.claim();
  await start(diskOf(disk)).claim();
  await expect(original.confirm()).rejects.toThrow(OTHER_WRITER);
  await expect(original.claim()).rejects.toThrow(OTHER_WRITER);
});

it.each(['lost', 'done'] as const)(
  'is not locked out by 40 crashes after a write that was %s',
  async (fault) => {
    const { store, start } = setUp();
    const disk: Disk = {};
    await start(disk).claim();
    store.onCall = ({ method }) => (method === 'swap' ? fault : undefined);
    for (let crash = 0; crash < 40; crash++)
      await expect(start(disk)[crash % 3 === 0 ? 'repair' : 'claim']()).rejects.toThrow('injected');
    store.onCall = undefined;
    await start(disk).claim();
    expect(disk.writes!.nonces.length).toBeLessThan(20);
  },
);

it('recognizes a write that arrives after later attempts have failed', async () => {
  const { store, start } = setUp();
  const disk: Disk = {};
  await start(disk).claim();
  const delayed: Uint8Array[] = [];
  const { swap } = store;
  Object.assign(store, {
    swap: (_: string, bytes: Uint8Array) => (delayed.push(bytes), Promise.reject(new Error('timeout'))),
  });
  for (let attempt = 0; attempt < 3; attempt++) await expect(start(disk).claim()).rejects.toThrow('timeout');
  Object.assign(store, { swap });
  store.content.set(MANIFEST, delayed[0]!);
  await start(disk).claim();
});

it('creates no archive in an empty location', async () => {
  const { store, start } = setUp();
  store.content.clear();
  await expect(start({}).claim()).rejects.toThrow('is empty');
  expect(store.content.size).toBe(0);
});

it("adopts a plain node's manifest at its start, and says in its last one that it has stopped", async () => {
  const { start, manifest } = setUp();
  const disk: Disk = {};
  await start(disk).claim();
  await start().claim();
  expect(manifest().writer).toBeUndefined();
  const upgraded = start(disk);
  await upgraded.claim();
  expect(manifest().writer).toMatchObject({ isRunning: true });
  await upgraded.resign();
  expect(manifest().writer).toMatchObject({ isRunning: false });
  await start(disk).claim();
});

it('takes a manifest that was rolled back for damage, whose repair still outdates old copies', async () => {
  const { store, start } = setUp();
  const disk: Disk = {};
  const original = start(disk);
  await original.claim();
  const old = store.content.get(MANIFEST)!;
  for (let minute = 0; minute < 5; minute++) await original.confirm();
  const copy = { ...disk };
  store.content.set(MANIFEST, old);
  await expect(original.confirm()).rejects.toMatchObject({ code: 'busy' });
  await expect(original.claim()).rejects.toMatchObject({ code: 'archive-damaged' });
  await original.repair();
  await expect(start(copy).claim()).rejects.toThrow(OTHER_WRITER);
  await original.claim();
});
