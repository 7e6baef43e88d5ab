import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { publishedLogOf, publishLog } from '../../../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { encodeManifest, objectsOf, openManifest, parseManifest, replaceObjects } from '../manifest.ts';
import { checkpointName, COPY_MARK, MANIFEST, parseObjectName } from '../object-names.ts';
import { splitRange } from './extend.ts';
import { handOverArchive } from './hand-over.ts';
import { ArchiveWriter, type PublishedLog } from './archive-writer.ts';
import { createSchedule } from './schedule.ts';

const SIZES = [10, 200, 300, 301];
const log = signedLog(
  SIZES.map((size, at) =>
    payloadRequest(Array.from({ length: size - (SIZES[at - 1] ?? 0) }, (_, i) => `event ${at}.${i}`)),
  ),
);
const other = signedLog([payloadRequest(['other'])], { seed: 2, origin: 'example.org/other' });
const STRAY = 'state/0-0-0000000000000000';

function setUp(more: Partial<PublishedLog> = {}, store = memoryObjectStore()) {
  let size = 300;
  const source = {
    ...publishedLogOf(log, { segmentLength: 256 }),
    checkpoint: () => log.signedSnapshot(size - 1).checkpoint,
    ...more,
  };
  const writer = new ArchiveWriter(store, source);
  function publish(to = size) {
    size = to;
    return writer.publish();
  }
  return { store, source, writer, publish };
}

function expectOnlyReferenced(store: MemoryObjectStore, { contents }: ArchiveWriter): void {
  const referenced = [...manifestIn(store)!.catalog, ...objectsOf(contents!)].map(({ name }) => name);
  expect([...store.content.keys()].filter(parseObjectName).sort()).toEqual(referenced.sort());
}

it('splits the tail by the binary digits of its length', () => {
  const { segments, tail } = splitRange({ first: 2048, end: 3 * 2048 + 1024 + 256 + 7 }, 2048);
  expect(segments.map(({ first }) => first)).toEqual([2048, 4096]);
  expect(tail.map(({ first, end }) => end - first)).toEqual([1024, 256, 7]);
});

it('publishes a trickle with three writes, and deletes what it replaces', async () => {
  const { store, writer, publish } = setUp();
  for (const size of [10, 200, 300]) await publish(size);
  expect(store.content.has(checkpointName(200, log.trust.log))).toBe(true);
  store.calls.length = 0;
  await publish(301);
  expect(store.calls.map(({ method }) => method)).toEqual(['create', 'create', 'swap', 'remove', 'remove']);
  expect(manifestIn(store)).toMatchObject({ size: 301, purged: 301, epoch: 1, catalog: [{ end: 256 }] });
  expectOnlyReferenced(store, writer);
  expect(await publish(200)).toBe('unchanged');
});

it('publishes a long log in steps', async () => {
  const long = signedLog([4_000, 200].map((length) => Array.from({ length }, () => new Uint8Array(32))));
  const writer = new ArchiveWriter(memoryObjectStore(), publishedLogOf(long, { segmentLength: 256 }));
  expect([await writer.publish(), writer.contents?.size]).toEqual(['partial', 4_000]);
  expect([await writer.publish(), writer.contents?.size]).toEqual(['published', 4_200]);
});

it('makes one request a minute while the log is idle, and then notices a rollback', async () => {
  const { store, source, writer, publish } = setUp();
  await publish(10);
  const old = store.content.get(MANIFEST)!;
  await publish(300);
  let time = 0;
  const round = createSchedule({ writer, log: source, everyMs: 5_000, monotonic: () => time });
  await round();
  store.calls.length = 0;
  for (; time < 600_000; time += 10_000) await round();
  expect(store.calls).toHaveLength(9);
  store.content.set(MANIFEST, old);
  expect([await codeOfPromise(round()), await codeOfPromise(round())]).toEqual(['busy', 'archive-damaged']);
});

it('sweeps again ten minutes after a takeover, and then daily', async () => {
  const { store, source, writer, publish } = setUp();
  await publish(10);
  const [late, bytes] = [...store.content].find(([name]) => name.startsWith('payloads/'))!;
  await publish(300);
  let time = 0;
  const round = createSchedule({ writer, log: source, everyMs: 5_000, monotonic: () => time });
  await round();
  const sweeps: number[] = [];
  for (const minutes of [9, 10, 20, 24 * 60, 24 * 60 + 10]) {
    store.content.set(late, bytes);
    time = minutes * 60_000;
    await round();
    if (!store.content.has(late)) sweeps.push(minutes);
  }
  expect(sweeps).toEqual([10, 24 * 60 + 10]);
});

it('advises another location only to a log that has never archived', async () => {
  const { store, publish } = setUp();
  await publish(10);
  store.content.set(MANIFEST, encodeManifest(manifestIn(store)!, other.signer));
  const hinting = (hint: RegExp) => ({ hint: expect.stringMatching(hint) as unknown });
  expect(await codeOfPromise(publish(200))).toBe('busy');
  await expect(publish(200)).rejects.toMatchObject(hinting(/^A recovery has taken over(?!.*Use another)/));
  await expect(setUp({}, store).publish()).rejects.toMatchObject(hinting(/^Use another directory/));
});

it('recovers from a timeout of any request that took effect', async () => {
  for (let failAt = 1, hasFailed = true; hasFailed; failAt++) {
    const { store, writer, publish } = setUp();
    await publish(10);
    store.calls.length = 0;
    store.onCall = () => (store.calls.length === failAt ? 'done' : undefined);
    hasFailed = await publish(300).then(
      () => false,
      () => true,
    );
    store.onCall = undefined;
    await publish(300);
    await writer.sweep();
    expect(manifestIn(store)?.size).toBe(300);
    expectOnlyReferenced(store, writer);
  }
});

it.each<[string, string, (store: MemoryObjectStore) => unknown, Partial<PublishedLog>?]>([
  ['a copy', 'archive-foreign', ({ content }) => content.set(COPY_MARK, new Uint8Array(0))],
  ['the archive of another key', 'archive-foreign', () => undefined, { signer: other.signer }],
  [
    'an archive that is ahead',
    'archive-foreign',
    () => undefined,
    { isPrefix: () => Promise.resolve(false) },
  ],
  [
    'a manifest below the floor',
    'archive-damaged',
    () => undefined,
    { readFloor: () => Promise.resolve(99) },
  ],
  ['a corrupt manifest', 'archive-damaged', ({ content }) => (content.get(MANIFEST)![28]! ^= 1)],
  ['objects without a manifest', 'archive-damaged', ({ content }) => content.delete(MANIFEST)],
  [
    'an empty location after the log has published elsewhere',
    'archive-damaged',
    ({ content }) => content.clear(),
    { readFloor: () => Promise.resolve(1) },
  ],
  [
    'an empty location after an eviction',
    'archive-damaged',
    ({ content }) => content.clear(),
    { hasEvicted: () => Promise.resolve(true) },
  ],
])('writes nothing to %s', async (...[, code, prepare, more]) => {
  const store = memoryObjectStore();
  await publishLog(store, log, { batches: 1 });
  prepare(store);
  store.calls.length = 0;
  expect(await codeOfPromise(setUp(more, store).publish())).toBe(code);
  expect(store.calls.filter(({ method }) => method !== 'get' && method !== 'list')).toEqual([]);
});

it('sweeps only its own names, and nothing from a damaged archive or a longer log', async () => {
  const { store, writer, publish } = setUp();
  const { content } = store;
  await publish();
  for (const name of [STRAY, 'notes.txt']) content.set(name, Uint8Array.of(1));
  store.oldVersions.set('payloads/0000000000000000-0-0-0000000000000000', [Uint8Array.of(1)]);
  const ahead = checkpointName(900, log.trust.log);
  content.set(ahead, encodeUtf8(log.signer.signCheckpoint({ size: 900, root: new Uint8Array(32) })));
  expect(await codeOfPromise(writer.sweep())).toBe('archive-foreign');
  content.delete(ahead);
  const { name } = objectsOf(writer.contents!)[0]!;
  const bytes = content.get(name)!;
  content.delete(name);
  expect(await codeOfPromise(writer.sweep())).toBe('archive-damaged');
  expect(content.has(STRAY)).toBe(true);
  content.set(name, bytes);
  await writer.sweep();
  expect([content.has(STRAY), content.has('notes.txt'), store.oldVersions.size]).toEqual([false, true, 0]);
});

it('keeps a sealed object unless its replacement reads back', async () => {
  const { store, writer, publish } = setUp();
  await publish();
  const old = writer.contents!.segments[0]!.objects[1]!;
  const update = writer.update(async ({ upload }) => {
    const { name } = await upload(old, store.content.get(old.name)!);
    store.content.get(name)![0]! ^= 1;
    return (latest) => replaceObjects(latest, [old.name], [{ ...old, name }]);
  });
  expect(await codeOfPromise(update)).toBe('archive-damaged');
  expect(store.content.has(old.name)).toBe(true);
});

it('deletes only replaced payloads objects while the local files are damaged', async () => {
  let isDamaged = true;
  const { store, writer, publish } = setUp({ isDamagedLocally: () => Promise.resolve(isDamaged) });
  await publish(300);
  await publish(301);
  expectOnlyReferenced(store, writer);
  const object = writer.contents!.tail[0]!.objects[1]!;
  let name = '';
  const abandoned = writer.update(async ({ upload }) => {
    ({ name } = await upload(object, store.content.get(object.name)!));
    throw new Error('abandoned');
  });
  await expect(abandoned).rejects.toThrow('abandoned');
  await writer.sweep();
  expect(store.content.has(name)).toBe(true);
  isDamaged = false;
  await writer.sweep();
  expectOnlyReferenced(store, writer);
});

it('publishes and sweeps during an update, which fails only after a takeover', async () => {
  const { store, writer, publish } = setUp();
  await publish();
  const updateAround = (interruption: () => void) =>
    writer.update(async ({ upload }) => {
      const parts = [await upload('state', Uint8Array.of(1))];
      await upload('state', encodeUtf8('unused'));
      interruption();
      await publish(301);
      await writer.sweep();
      return (latest) => ({ ...latest, snapshots: [...latest.snapshots, { size: 300, parts }] });
    });
  await updateAround(() => store.content.set(STRAY, Uint8Array.of(1)));
  expectOnlyReferenced(store, writer);
  expect(await codeOfPromise(updateAround(() => writer.release()))).toBe('busy');
  expect(manifestIn(store)).toMatchObject({ size: 301, epoch: 2, snapshots: [{ size: 300 }] });
  expectOnlyReferenced(store, writer);
});

it('rebuilds a lost manifest from existing objects', async () => {
  const { store, writer, publish } = setUp();
  await publish();
  const { segments } = writer.contents!;
  store.content.delete(MANIFEST);
  await writer.rebuild(() => Promise.resolve({ segments, lost: [], purged: 0 }));
  await publish();
  await writer.sweep();
  expect(writer.contents).toMatchObject({ size: 300, segments });
  expectOnlyReferenced(store, writer);
});

it('hands an archive over to a new key, which excludes the old one', async () => {
  const { store, source, publish } = setUp();
  await publish();
  const { sequence } = manifestIn(store)!;
  store.content.set(COPY_MARK, new Uint8Array(0));
  const seenTag = (await store.get(MANIFEST))!.tag;
  const options = { ...source, signer: other.signer, oldKeys: [log.trust.log], floor: sequence, seenTag };
  const behind = { ...options, isPrefix: () => Promise.resolve(false) };
  expect(await codeOfPromise(handOverArchive(store, behind))).toBe('archive-foreign');
  await handOverArchive(store, options);
  expect(openManifest(store.content.get(MANIFEST)!, [other.trust.log])).toMatchObject({
    sequence: sequence + 1,
    epoch: 2,
  });
  expect([await codeOfPromise(publish(301)), await codeOfPromise(publish(301))]).toEqual([
    'busy',
    'archive-foreign',
  ]);
  expect(await setUp({ signer: other.signer }, store).publish(301)).toBe('published');
});

it('rejects a manifest with a gap, another size or a name outside the archive', async () => {
  const { store, publish } = setUp();
  await publish();
  const manifest = manifestIn(store)!;
  const catalog = [{ ...manifest.catalog[0]!, name: '../secret' }];
  for (const change of [{ catalog: [] }, { tail: [] }, { tail: [], size: 256 }, { catalog }])
    expect(() => parseManifest(encodeManifest({ ...manifest, ...change }, log.signer))).toThrow('corrupt');
});
