import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { archivedPayloads, itemOf } from '../../../testutils/fixtures/archived-payloads.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { erasureOf, readersOf, secret } from '../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { storeContains } from '../../../testutils/fixtures/store-contents.ts';
import { concatAll, encodeHex } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { versionsFrom } from '../state/payloads.ts';
import { type DamageError } from '../storage/sealed/damage.ts';
import { perfectRoot } from '../../core/trees/history/merkle.ts';
import { parseTilePath, tileBytes } from '../../core/trees/history/tlog-tiles.ts';
import { archiveFiles, openArchive } from './open-archive.ts';

const textsOf = (from: number, count: number) =>
  Array.from({ length: count }, (_, at) => `event ${from + at}.`);
const log = signedLog([payloadRequest(textsOf(0, 600)), payloadRequest(textsOf(600, 700))]);
const random = seededRandom(1);

async function published(of = log, batches?: number) {
  const store = memoryObjectStore();
  await publishLog(store, of, { batches });
  store.calls.length = 0;
  return { store, files: archiveFiles(store) };
}

it('renders the tiles of a node, at any width, and reads each object once', async () => {
  const { store, files } = await published();
  for (const name of [
    'entries/000',
    'entries/003.p/9',
    'entries/005.p/20',
    '0/004',
    '0/005.p/7',
    '1/000.p/5',
  ]) {
    const expected = tileBytes(log.balloon.view, parseTilePath(`tile/${name}`)!);
    expect(encodeHex((await files.get(`tile/${name}`))!.bytes)).toBe(encodeHex(expected));
  }
  for (const path of ['tile/0/005.p/21', 'tile/1/000.p/6', 'tile/63/000.p/1', 'manifest'])
    expect(await files.get(path)).toBeUndefined();
  expect(await archivedPayloads(files, 1_300)).toEqual(textsOf(0, 1_300).map(itemOf));
  const names = store.calls.map(({ name }) => name).filter((name) => name !== 'manifest');
  expect(names).toEqual([...new Set(names)]);
});

it('renders upper tiles from the catalog alone', async () => {
  const archive = await openArchive((await published(log, 1)).store, log.trust.log);
  const roots = Array.from({ length: 256 }, () => random.bytes(32));
  const segments = roots.map((root, at) => ({
    first: at * 65_536,
    end: (at + 1) * 65_536,
    objects: [{ ...archive.segments[0]!.objects[0]!, root }],
  }));
  const files = archiveFiles(memoryObjectStore(), { ...archive, segments, tail: [], size: 2 ** 24 });
  expect((await files.get('tile/2/000'))?.bytes).toEqual(concatAll(roots));
  expect((await files.get('tile/3/000.p/1'))?.bytes).toEqual(perfectRoot(hash, concatAll(roots)));
});

it.each([0, 599])('reads version %i after its catalog page or object was replaced', async (version) => {
  const { store, files } = await published(log, 1);
  await files.get('checkpoint');
  await publishLog(store, log);
  const damage: Error[] = [];
  const { payloads } = files.readers((error) => damage.push(error));
  expect([await payloads.items(version, version + 1), damage]).toEqual([[itemOf(`event ${version}.`)], []]);
});

it('reports a missing object or an outage as unavailable, and recovers from both', async () => {
  const { store, files } = await published(log, 1);
  const [name, bytes] = [...store.content].find(([one]) => one.startsWith('payloads/'))!;
  store.content.delete(name);
  expect(await codeOfPromise(archivedPayloads(files, 600))).toBe('block-damaged');
  store.content.set(name, bytes);
  store.onCall = () => 'lost';
  expect(await codeOfPromise(files.readers(() => undefined).payloads.items(0, 1))).toBe('unreachable');
  store.onCall = undefined;
  expect(await archivedPayloads(files, 600)).not.toContain(undefined);
});

it('leaves out only the corrupt block if the blocks of two tenants interleave', async () => {
  const itemAt = (version: number) => ({ ...itemOf(`${version}`.padEnd(100)), tenant: `org-${version % 2}` });
  const items = (from: number, to: number) => Promise.resolve(versionsFrom(from, to - from).map(itemAt));
  const honest = readersOf(() => log);
  const store = memoryObjectStore();
  await publishLog(store, log, {
    batches: 1,
    readers: { ...honest, payloads: { ...honest.payloads, items } },
  });
  const [name, bytes] = [...store.content].find(([one]) => /^payloads\/0+-/.test(one))!;
  store.content.set(name, bytes.with(5, bytes[5]! ^ 1));
  const damage: DamageError[] = [];
  const { payloads } = archiveFiles(store).readers((error) => damage.push(error));
  // The damaged block begins at version 0, and spans all of these.
  const expected = versionsFrom(0, 100).map((version) => (version % 2 === 0 ? undefined : itemAt(version)));
  expect(await payloads.items(0, 100)).toEqual(expected);
  expect(damage).toHaveLength(1);
});

it("hides an erased payload before it is purged, but not for another tenant's erasure", async () => {
  const all = [secret, payloadRequest(textsOf(1, 520)), erasureOf(1), erasureOf(2, 'acme'), erasureOf(3)];
  const { store, files } = await published(signedLog(all.slice(0, 2)));
  for (const [count, third] of [
    [4, itemOf('event 3.')],
    [5, { erasedBy: 523 }],
  ] as const) {
    await publishLog(store, signedLog(all.slice(0, count)));
    await files.get('checkpoint');
    expect(await archivedPayloads(files, 4)).toEqual([
      undefined,
      { erasedBy: 521 },
      itemOf('event 2.'),
      third,
    ]);
  }
  expect(storeContains(store, 'event 1.')).toBe(true);
});

it('hides an unpurged payload wherever a read starts and ends', async () => {
  const events = payloadRequest(textsOf(0, 520));
  const { store, files } = await published(signedLog([events]));
  await publishLog(store, signedLog([events, erasureOf(2)]));
  const expected = textsOf(0, 5).map((text, version) => (version === 2 ? { erasedBy: 520 } : itemOf(text)));
  const { payloads } = files.readers();
  for (let from = 0; from < expected.length; from++)
    for (let to = from + 1; to <= expected.length; to++)
      expect(await payloads.items(from, to)).toEqual(expected.slice(from, to));
  expect(storeContains(store, 'event 2.')).toBe(true);
});

it('returns large payloads in bounded pages', async () => {
  const events = Array.from({ length: 3 }, () => random.bytes(600_000));
  const { files } = await published(signedLog([payloadRequest(events)]));
  expect(await files.readers().payloads.items(0, 3)).toHaveLength(2);
  const digests = (await archivedPayloads(files, 3)).map(
    (item) => item && 'payload' in item && hash.digest(item.payload),
  );
  expect(digests).toEqual(events.map((event) => hash.digest(event)));
});
