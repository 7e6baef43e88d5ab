// Entries objects. The same entries always give the same bytes.
//
//   bundle = frame(32 packed entries)* ‖ frame(level-0 tile) ‖ frame(system payloads)
//   system payloads = (u8 position in the bundle ‖ u32 length ‖ payload)*
//   index = for each bundle: u64 first time ‖ root[32] ‖ varint(length) of each frame
import { ByteWriter, readU64, type ByteReader, parserOf } from '../../../core/base/bytes.ts';
import { assert } from '../../../core/base/errors.ts';
import { concatAll, equalBytes } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES, digestMany, type Hash } from '../../../core/crypto/hash.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT, ENTRY_TIME_AT } from '../../../core/trees/history/entry.ts';
import { nodeHash } from '../../../core/trees/history/merkle.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import {
  emptyTile,
  pushHashes,
  pushLeaves,
  storedTile,
  tileHashes,
  tilePeaks,
  type Tile,
} from '../../../core/trees/history/tile.ts';
import { BLOCK_EVENTS, packBlock, PackedRun, plainRunOf } from '../../../core/protocol/blocks/entry-block.ts';
import { split } from '../segments/layout.ts';
import { frame, unframe, type Codec } from './codec.ts';
import {
  assembleObject,
  footerBlock,
  type Block,
  type EncodedObject,
  type EntriesDescriptor,
  type ObjectSource,
  type VersionRange,
} from './object.ts';

/** Up to 256 events, starting at a multiple of 256. */
export interface Bundle {
  readonly first: number;
  /** The encoded entries, concatenated. */
  readonly entries: Uint8Array;
  readonly headers: readonly Uint8Array[];
  /** The payloads of its system events, by ascending version. */
  readonly systemPayloads: ReadonlyMap<number, Uint8Array>;
}

export interface PackedBundle extends VersionRange, Pick<Bundle, 'systemPayloads'> {
  readonly time: number;
  /** The entries and headers, as one block from `packBlock` for every 32 events. */
  readonly blocks: readonly Uint8Array[];
}

export interface BundleHashes {
  readonly root: Uint8Array;
  readonly tile: Uint8Array;
}

export interface BundleSummary extends VersionRange {
  /** The time of the first entry. */
  readonly time: number;
  /** The Merkle tree hash of the entries. For a full bundle, it is a hash of a level-1 tile. */
  readonly root: Uint8Array;
}

export interface EncodedBundle extends BundleSummary {
  readonly frames: readonly Uint8Array[];
}

/**
 * The index of an entries object. Each function takes any version of the object, and returns the
 * part that covers it.
 */
export interface EntriesIndex {
  readonly summary: (version: number) => BundleSummary;
  /** A whole bundle. Decoding verifies everything in it against the `root` of its summary. */
  readonly bundle: (
    version: number,
  ) => Block<Bundle & { readonly tile: Uint8Array; readonly runs: readonly PackedRun[] }>;
  /** Up to 32 entries. Decoding this and the following parts checks only their checksums. */
  readonly run: (version: number) => Block<PackedRun>;
  /** The leaf hashes. Those of a full bundle are followed by inner nodes: see `storedTile`. */
  readonly tile: (version: number) => Block<Uint8Array>;
  readonly systemPayloads: (version: number) => Block<Bundle['systemPayloads']>;
}

const runCount = (events: number): number => Math.ceil(events / BLOCK_EVENTS);

// The positions of the frames that follow the runs, in a bundle with this many events.
const tileFrame = (events: number): number => runCount(events);
const systemPayloadsFrame = (events: number): number => tileFrame(events) + 1;

const frameCount = (events: number): number => systemPayloadsFrame(events) + 1;
const FRAMES_PER_BUNDLE = frameCount(TILE_WIDTH);

function partialRoot(hash: Hash, tile: Tile): Uint8Array {
  return tilePeaks(tile).reduce((right, left) => nodeHash(hash, left, right));
}

export function hashEntries(hash: Hash, entries: Uint8Array): BundleHashes {
  const tile = emptyTile();
  const root = pushLeaves(hash, tile, entries);
  return root ? { root, tile: storedTile(tile) } : { root: partialRoot(hash, tile), tile: tileHashes(tile) };
}

/** The Merkle tree hash of up to 256 leaf hashes, or roots of bundles. */
export function rootOfHashes(hash: Hash, hashes: Uint8Array): Uint8Array {
  const tile = emptyTile();
  return new Uint8Array(pushHashes(hash, tile, hashes) ?? partialRoot(hash, tile));
}

export function encodeBundle(
  codec: Codec,
  { first, entries, headers, systemPayloads }: Bundle,
): EncodedBundle {
  assert(first % TILE_WIDTH === 0 && headers.length > 0, 'a bundle must be aligned and not empty');
  const run = plainRunOf(first, entries, headers);
  const runOf = () => run;
  const blocks = Array.from(split(first, run.end, BLOCK_EVENTS), ([from, to]) => packBlock(from, to, runOf));
  const packed = { first, end: run.end, time: run.time(first), blocks, systemPayloads };
  return frameBundle(codec, packed, hashEntries(codec.hash, entries));
}

export function hashBundle(hash: Hash, { first, end, blocks }: PackedBundle): BundleHashes {
  const entries = new Uint8Array((end - first) * ENTRY_BYTES);
  digestMany(hash, entries, (add) => {
    for (const [from, to] of split(first, end, BLOCK_EVENTS))
      new PackedRun(hash, blocks[runCount(from - first)]!, from, to).copyEntries(
        entries,
        (from - first) * ENTRY_BYTES,
        add,
      );
  });
  return hashEntries(hash, entries);
}

export function frameBundle(
  codec: Codec,
  { first, end, time, blocks, systemPayloads }: PackedBundle,
  { root, tile }: BundleHashes,
): EncodedBundle {
  const frames = blocks.map((block, i) => frame(codec, block, first + i * BLOCK_EVENTS));
  const system = new ByteWriter();
  for (const [version, payload] of systemPayloads) system.u8(version - first).sized(payload);
  frames.push(frame(codec, tile, first), frame(codec, system.finish(), first));
  return { first, end, time, root, frames };
}

/**
 * Keeps the place of a full bundle in a gap (gaps.ts). It has the offsets of the original index,
 * which nodes retain after eviction.
 */
export function lostBundle(summary: BundleSummary, original: EntriesIndex | undefined): EncodedBundle {
  const { first, end } = summary;
  const runs = Array.from(split(first, end, BLOCK_EVENTS), ([from]) => original?.run(from));
  const blocks = [...runs, original?.tile(first), original?.systemPayloads(first)];
  return {
    ...(original?.summary(first) ?? summary),
    frames: blocks.map((block) => new Uint8Array(block?.length ?? 1)),
  };
}

/** The bundles must be consecutive. */
export function encodeEntriesObject(
  codec: Codec,
  bundles: readonly EncodedBundle[],
): EncodedObject<EntriesDescriptor> {
  const index = new ByteWriter();
  for (const { time, root, frames } of bundles) {
    index.u64(time).bytes(root);
    for (const { length } of frames) index.varint(length);
  }
  const { first, time } = bundles[0]!;
  const root = rootOfHashes(codec.hash, concatAll(bundles.map((bundle) => bundle.root)));
  const summary = { kind: 'entries', first, end: bundles.at(-1)!.end, time, root } as const;
  const blocks = bundles.flatMap(({ frames }) => frames);
  return assembleObject(codec, summary, blocks, index.finish());
}

type Named = Omit<ObjectSource<EntriesDescriptor>, 'read'>;

/** Decoding verifies the roots of the bundles against the descriptor's. */
export function entriesFooter(codec: Codec, object: Named): Block<EntriesIndex> {
  return footerBlock(codec, object, (reader) => indexOf(codec, object, readTable(codec, object, reader)));
}

function readTable({ hash }: Codec, { descriptor }: Named, reader: ByteReader) {
  if (descriptor.first % TILE_WIDTH !== 0) reader.fail('the first bundle is not aligned');
  const times: number[] = [];
  const hashes: Uint8Array[] = [];
  const offsets = [0];
  for (const [first, end] of split(descriptor.first, descriptor.end, TILE_WIDTH)) {
    times.push(reader.u64());
    hashes.push(reader.bytes(DIGEST_BYTES));
    for (let i = 0; i < frameCount(end - first); i++) offsets.push(offsets.at(-1)! + reader.varint());
  }
  const roots = concatAll(hashes);
  const isComplete = offsets.at(-1) === descriptor.footerOffset && times[0] === descriptor.time;
  if (!isComplete || !equalBytes(rootOfHashes(hash, roots), descriptor.root))
    reader.fail('the index contradicts its summary');
  return { times, roots, offsets };
}

function indexOf(
  codec: Codec,
  { name, descriptor }: Named,
  { times, roots, offsets }: ReturnType<typeof readTable>,
): EntriesIndex {
  const numberOf = (version: number): number => Math.floor((version - descriptor.first) / TILE_WIDTH);

  function rangeOf(version: number, width: number): VersionRange {
    assert(version >= descriptor.first && version < descriptor.end, 'the version is outside the object');
    const first = version - (version % width);
    return { first, end: Math.min(first + width, descriptor.end) };
  }

  function frameAt<Value>(
    { first, end }: VersionRange,
    position: number,
    decode: (body: Uint8Array) => Value,
  ): Block<Value> {
    const at = numberOf(first) * FRAMES_PER_BUNDLE + position;
    const parse = (bytes: Uint8Array): Value => decode(unframe(codec, bytes, first));
    return {
      name,
      kind: 'entries',
      first,
      end,
      offset: offsets[at]!,
      length: offsets[at + 1]! - offsets[at]!,
      parse,
    };
  }

  const index: EntriesIndex = {
    summary(version) {
      const i = numberOf(version);
      const root = roots.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES);
      return { ...rangeOf(version, TILE_WIDTH), time: times[i]!, root };
    },
    bundle: (version) => bundleBlock(codec.hash, index, index.summary(version)),
    run(version) {
      const range = rangeOf(version, BLOCK_EVENTS);
      const position = runCount(range.first % TILE_WIDTH);
      return frameAt(range, position, (body) => new PackedRun(codec.hash, body, range.first, range.end));
    },
    tile(version) {
      const range = rangeOf(version, TILE_WIDTH);
      return frameAt(range, tileFrame(range.end - range.first), (body) => body);
    },
    systemPayloads(version) {
      const range = rangeOf(version, TILE_WIDTH);
      return frameAt(range, systemPayloadsFrame(range.end - range.first), (body) => {
        const reader = parserOf(body);
        return new Map(reader.repeat(() => [range.first + reader.u8(), reader.sized()] as const));
      });
    },
  };
  return index;
}

function bundleBlock(
  hash: Hash,
  index: EntriesIndex,
  { first, end, time, root }: BundleSummary,
): ReturnType<EntriesIndex['bundle']> {
  const { offset } = index.run(first);
  const last = index.systemPayloads(first);
  function parse(bytes: Uint8Array) {
    // Copies, so that a cached run does not retain its bundle.
    const part = <Value>(block: Block<Value>): Value =>
      block.parse(new Uint8Array(bytes.subarray(block.offset - offset).subarray(0, block.length)));
    const entries = new Uint8Array((end - first) * ENTRY_BYTES);
    const headers: Uint8Array[] = [];
    const runs = Array.from(split(first, end, BLOCK_EVENTS), ([from]) => part(index.run(from)));
    for (const run of runs) {
      for (let version = run.first; version < run.end; version++) {
        headers.push(run.header(version));
        run.copyEntry(version, entries, (version - first) * ENTRY_BYTES);
      }
    }
    const { tile, root: actual } = hashEntries(hash, entries);
    const matches = equalBytes(actual, root) && equalBytes(tile, part(index.tile(first)));
    if (!matches || readU64(entries, ENTRY_TIME_AT) !== time)
      throw new Error('the entries do not match their hashes');
    const bundle = { first, entries, headers, systemPayloads: part(last), tile, runs };
    checkSystemPayloads(hash, bundle);
    return bundle;
  }
  return { ...last, offset, length: last.offset + last.length - offset, parse };
}

function systemVersions({ first, entries }: Pick<Bundle, 'first' | 'entries'>): number[] {
  const versions: number[] = [];
  for (let i = 0; i * ENTRY_BYTES < entries.length; i++)
    if (entries[i * ENTRY_BYTES + ENTRY_KIND_AT] !== KIND.client) versions.push(first + i);
  return versions;
}

function checkSystemPayloads(hash: Hash, bundle: Bundle): void {
  const versions = systemVersions(bundle);
  for (const version of versions) {
    const payload = bundle.systemPayloads.get(version);
    const at = (version - bundle.first) * ENTRY_BYTES;
    if (!payload || !equalBytes(hash.digest(payload), bundle.entries.subarray(at, at + DIGEST_BYTES)))
      throw new Error(`the system event at version ${version} is missing or modified`);
  }
  if (versions.length !== bundle.systemPayloads.size) throw new Error('a client event has a system payload');
}
