import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { batchAt, headerAt, sequence, storedAt } from '../../../../testutils/fixtures/segments.ts';
import { splitHeaders } from '../../../../testutils/fixtures/split-headers.ts';
import { ByteWriter, parserOf } from '../../../core/base/bytes.ts';
import { concatAll, encodeHex } from '../../../core/crypto/encoding.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../../core/trees/history/entry.ts';
import { leafHash, nodeHash } from '../../../core/trees/history/merkle.ts';
import { compressRows } from '../segments/payload-block.ts';
import { nodeCodec as codec } from './codec-node.ts';
import { uncompressedCodec } from './codec.ts';
import { encodeBundle, encodeEntriesObject, entriesFooter, type Bundle } from './entries-object.ts';
import {
  describeObject,
  memorySource,
  readBlock,
  readBlocks,
  readDescriptor,
  writeDescriptor,
  type EncodedObject,
} from './object.ts';
import {
  encodePayloadsObject,
  encodePayloadsObjects,
  findBlocks,
  payloadsFooter,
  readPayloads,
} from './payloads-object.ts';

const { hash } = codec;
const ABSENCES = { erased: new Map([[7, 900]]), missing: [2, 3] };

/** Starts with a system event. */
function bundleAt(first: number, end: number): Bundle {
  const [entries, headers] = batchAt(first, end, headerAt, KIND.client);
  const { payload } = storedAt(first);
  entries.set(hash.digest(payload));
  entries[ENTRY_KIND_AT] = KIND.erasure;
  return { first, entries, headers: splitHeaders(headers), systemPayloads: new Map([[first, payload]]) };
}

const entriesObject = (...bundles: Bundle[]) =>
  encodeEntriesObject(
    codec,
    bundles.map((bundle) => encodeBundle(codec, bundle)),
  );
const payloadsObject = (versions: number[]) =>
  encodePayloadsObject(codec, compressRows(codec, versions.map(storedAt)), 5000, ABSENCES)!;

async function readAll({ descriptor, bytes }: EncodedObject): Promise<unknown> {
  if (descriptor.kind === 'entries') {
    const source = memorySource('object', { descriptor, bytes });
    return readBlock(
      source,
      (await readBlock(source, entriesFooter(codec, source))).bundle(descriptor.first),
    );
  }
  const source = memorySource('object', { descriptor, bytes });
  return readPayloads(source, (await readBlock(source, payloadsFooter(codec, source))).blocks());
}

function referenceRoot(entries: Uint8Array): Uint8Array {
  if (entries.length === ENTRY_BYTES) return leafHash(hash, entries);
  const middle = 2 ** Math.floor(Math.log2(entries.length / ENTRY_BYTES - 1)) * ENTRY_BYTES;
  return nodeHash(hash, referenceRoot(entries.subarray(0, middle)), referenceRoot(entries.subarray(middle)));
}

it('reads back bundles, and describes them by their Merkle tree hash', async () => {
  const bundles = [bundleAt(1024, 1280), bundleAt(1280, 1536), bundleAt(1536, 1571)];
  const source = memorySource('object', entriesObject(...bundles));
  const index = await readBlock(source, entriesFooter(codec, source));
  const content = ({ entries, headers, systemPayloads }: Bundle) =>
    encodeHex(concatAll([entries, ...headers, ...systemPayloads.values()]));
  expect((await readBlocks(source, [1024, 1535, 1570].map(index.bundle))).map(content)).toEqual(
    bundles.map(content),
  );
  expect((await readBlock(source, index.run(1570))).header(1570)).toEqual(headerAt(1570));
  expect(source.descriptor.root).toEqual(referenceRoot(concatAll(bundles.map(({ entries }) => entries))));
});

it('reads back payloads and absences', async () => {
  const source = memorySource('object', payloadsObject([5, 255, 256, 800]));
  const index = await readBlock(source, payloadsFooter(codec, source));
  expect(source.descriptor).toMatchObject({ first: 2, end: 801, deadline: 5000, count: 4, lastErasure: 900 });
  expect(index).toMatchObject(ABSENCES);
  expect([6, 255, 600].map((version) => index.block(version)?.versions)).toEqual([
    undefined,
    [5, 255],
    undefined,
  ]);
  expect(await readPayloads(source, index.blocks(256, 900))).toEqual([256, 800].map(storedAt));
});

it('finds the blocks of many versions without a search for each', async () => {
  const versions = Array.from({ length: 600 }, (_, i) => 610 - i);
  const source = memorySource('object', payloadsObject(versions.filter((one) => one % 7 > 0).toReversed()));
  const index = await readBlock(source, payloadsFooter(codec, source));
  function searchesFor(sought: readonly number[]): number {
    const block = jest.fn((version: number) => index.block(version));
    const offsets = findBlocks({ ...index, block }, sought).map((found) => found?.offset);
    expect(offsets).toEqual(sought.map((version) => index.block(version)?.offset));
    return block.mock.calls.length;
  }
  expect([versions, versions.filter((one) => one % 10 === 0), []].map(searchesFor)).toEqual([0, 60, 0]);
});

describe.each([
  ['entries', entriesObject(bundleAt(256, 257))],
  ['payloads', payloadsObject([5, 260])],
])('an object of %s', (_, { descriptor, bytes }) => {
  it('describes itself', () => {
    expect(describeObject(codec, bytes)).toEqual(descriptor);
    expect(describeObject(codec, bytes.subarray(0, -1))).toBeUndefined();
    expect(readDescriptor(parserOf(writeDescriptor(new ByteWriter(), descriptor).finish()))).toEqual(
      descriptor,
    );
  });

  it('is damaged by every flipped byte, by truncation and by a wrong descriptor', async () => {
    const variants = [
      ...Array.from(bytes, (byte, at) => ({ descriptor, bytes: bytes.with(at, byte ^ (1 << (at % 8))) })),
      { descriptor, bytes: bytes.subarray(0, -1) },
      { descriptor: { ...descriptor, end: descriptor.end + 1 }, bytes },
    ];
    await readAll({ descriptor, bytes });
    for (const variant of variants)
      await expect(readAll(variant)).rejects.toMatchObject({ code: 'block-damaged' });
  });
});

it('rejects forged content with valid checksums', async () => {
  const bundle = bundleAt(0, 2);
  const [block] = compressRows(codec, [storedAt(19)]);
  for (const forged of [
    entriesObject({ ...bundle, headers: [headerAt(0), headerAt(1, 3)] }),
    entriesObject({ ...bundle, systemPayloads: new Map() }),
    entriesObject({ ...bundle, systemPayloads: new Map([[0, Uint8Array.of(1)]]) }),
    entriesObject({ ...bundle, systemPayloads: new Map([...bundle.systemPayloads, [1, Uint8Array.of(1)]]) }),
    ...[{ plainBytes: 10 }, { plainBytes: 2 ** 30 }, { versions: [19, 256] }].map((change) =>
      encodePayloadsObject(codec, [{ ...block!, ...change }], 0)!,
    ),
  ])
    await expect(readAll(forged)).rejects.toMatchObject({ code: 'block-damaged' });
});

it('starts a new object after 12 MiB', async () => {
  const rows = sequence(0, 13).map((version) => ({ version, payload: new Uint8Array(2 ** 20), labels: [] }));
  const blocks = compressRows({ ...codec, compress: uncompressedCodec.compress }, rows);
  const descriptors = [];
  for await (const { descriptor } of encodePayloadsObjects(codec, blocks, 0, {
    erased: new Map(),
    missing: [13],
  }))
    descriptors.push(descriptor);
  expect(descriptors).toMatchObject([
    { first: 0, end: 12, withheld: 0 },
    { first: 12, end: 14, withheld: 1 },
  ]);
});

it.each([0, 1, 1000])('computes the same checksum of %d bytes on every platform', (length) => {
  const bytes = seededRandom(length).bytes(length);
  expect(uncompressedCodec.checksum(bytes, 2 ** 32 - 256)).toBe(codec.checksum(bytes, 2 ** 32 - 256));
});
