// The formats of stored blocks, which a client reads from a node that it does not trust.
import { ByteReader, ByteWriter, parserOf } from '../../base/bytes.ts';
import { concatAll } from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { HEADER_TAG, HEADER_WRITER_AT, LINK_BYTES } from '../header.ts';
import { LABEL_DIGEST_BYTES } from '../labels.ts';
import { BLOCK_EVENTS, packBlock, PackedRun, plainRunOf } from './entry-block.ts';
import { encodeStoredRange, readStoredRange, type StoredRange } from './stored-range.ts';
import { readVersions, writeVersions } from './version-list.ts';

type Link = readonly [position: number, previous: number];

function linkBytes([position, previous]: Link): Uint8Array {
  return new ByteWriter(LINK_BYTES).u64(position).u64(previous).finish();
}

/** A header without a writer, with a link in the tenant's chain and one given label. */
function headerWith(tenantLink: Link, labelLink: Link): Uint8Array {
  const start = new Uint8Array(HEADER_WRITER_AT + 1);
  start.set(HEADER_TAG);
  const label = [new Uint8Array(LABEL_DIGEST_BYTES), linkBytes(labelLink)];
  return concatAll([start, linkBytes(tenantLink), Uint8Array.of(1), ...label, Uint8Array.of(0)]);
}

function pack(version: number, header: Uint8Array): Uint8Array {
  const run = plainRunOf(version, new Uint8Array(ENTRY_BYTES), [header]);
  return packBlock(version, version + 1, () => run);
}

const unpack = (version: number, bytes: Uint8Array) =>
  new PackedRun(nativeHash, bytes, version, version + 1).header(version);

it.each<[string, Link, Link]>([
  ['valid links', [1, 4], [2, 3]],
  ["a predecessor of its chain's first event", [0, 4], [2, 3]],
  ["a predecessor of its label's first event", [1, 4], [0, 3]],
])('reproduces a header with %s', (_name, tenantLink, labelLink) => {
  const header = headerWith(tenantLink, labelLink);
  expect([...unpack(5, pack(5, header))]).toEqual([...header]);
});

it('rejects a packed link that points before version 0', () => {
  expect(() => unpack(2, pack(5, headerWith([1, 0], [0, 0])))).toThrow('before version 0');
});

it.each([
  ['repeats a version', [5, 5]],
  ['begins too early', [3]],
  ['ends too late', [7, 8]],
])('rejects a list that %s', (_name, versions) => {
  const reader = parserOf(writeVersions(new ByteWriter(16), versions).finish());
  expect(() => readVersions(reader, { first: 4, end: 8 })).toThrow('invalid list of versions');
});

const run = (first: number, end: number) => ({ first, end, bytes: new Uint8Array(0) });

it.each<[string, Partial<StoredRange>, string]>([
  ['a part of a hash', { history: [new Uint8Array(DIGEST_BYTES - 1)] }, 'invalid proof'],
  ['more hashes than two paths have', { history: [new Uint8Array(107 * DIGEST_BYTES)] }, 'invalid proof'],
  ['no events', { end: 0, runs: [] }, 'other versions'],
  ['more events than were requested', { end: 101 }, 'other versions'],
  ['an empty run', { runs: [run(0, 0), run(0, 2)] }, 'invalid run'],
  ['a run beyond its end', { runs: [run(0, 3)] }, 'invalid run'],
  ['a run larger than a block', { end: 100, runs: [run(0, BLOCK_EVENTS + 1)] }, 'invalid run'],
])('rejects a range with %s', (_name, change, reason) => {
  const bytes = encodeStoredRange({
    first: 0,
    end: 2,
    history: [],
    runs: [run(0, 2)],
    payloads: [],
    ...change,
  });
  const reader = new ByteReader(bytes, (cause) => new Error(cause));
  expect(() => readStoredRange(reader, 0, 100)).toThrow(reason);
});
