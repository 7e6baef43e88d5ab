// Entries by version, and the files of unsealed segments. Files, bundles and blocks cover aligned
// ranges of versions; a flush also ends a block. A bundle's row is
// varint(offset) ‖ (varint(events) ‖ varint(bytes))*.
import { ByteWriter, isSize } from '../../../core/base/bytes.ts';
import { assert } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { concatAll } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../../core/crypto/hash.ts';
import { ENTRY_BYTES } from '../../../core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { tileKey } from '../../../core/trees/history/store-layout.ts';
import { EntryLoader, type LoaderParts } from '../cold/entry-loader.ts';
import { frame, unframe } from '../sealed/codec.ts';
import { type Block, type VersionRange } from '../sealed/object.ts';
import { type Store, type Write, corrupt, del, put, putNumber, readNumber } from '../store.ts';
import {
  allocateEntry,
  BLOCK_EVENTS,
  packBlock,
  PackedRun,
  PlainRun,
  plainRunOf,
  type EventRun,
  type JoinedHeaders,
} from '../../../core/protocol/blocks/entry-block.ts';
import {
  fileName,
  keyOf,
  bundleOf,
  readerOf,
  ROW,
  split,
  type BlockLocation,
  type Written,
} from './layout.ts';
import { type IndexChange } from './rewrites.ts';
import { type SealedFiles } from './sealed-files.ts';
import { type SegmentFiles } from './types.ts';
import { unlessDamagedSync } from '../sealed/damage.ts';
import { bisect } from '../../../core/base/bisect.ts';

const CACHE_BUNDLES = 4096;

/** Reads entries and headers, wherever they are stored. */
export type EntryReader = Pick<
  Entries,
  | 'size'
  | 'header'
  | 'headers'
  | 'headerBytes'
  | 'entries'
  | 'packed'
  | 'eventDigest'
  | 'eventDigests'
  | 'time'
  | 'kind'
  | 'versionsAround'
  | 'load'
  | 'loadHeaders'
  | 'isEvicted'
  | 'keep'
  | 'readLocal'
  | 'fileOf'
>;

/**
 * Entries and headers by version. Reads see appends immediately and throw `DamageError` for
 * corrupt data. Ranges are [from, to), below `size`. Do not modify arguments or results.
 */
export class Entries {
  readonly #store: Store;
  readonly #files: SegmentFiles;
  readonly #hash: Hash;
  readonly #sealed: SealedFiles;
  readonly #loader: EntryLoader;
  readonly #bundles = new Lru<number, Uint8Array>(CACHE_BUNDLES);
  /** Rows that are being deleted. The Store shows a write before its commit switches readers. */
  readonly #previous = new Map<string, Uint8Array | undefined>();
  /** The events from `#flushed` on. */
  readonly #pending: PlainRun[] = [];
  #flushed: number;
  #lastRead: EventRun | undefined;
  /** Appended since the last cut. */
  pendingBytes = 0;

  constructor(parts: LoaderParts) {
    const { store, files, codec, sealed } = parts;
    this.#store = store;
    this.#files = files;
    this.#hash = codec.hash;
    this.#sealed = sealed;
    this.#loader = new EntryLoader(parts, (version) => this.#unsealedBlock(version));
    this.#flushed = readNumber(store, keyOf(ROW.size)) ?? 0;
  }

  get size(): number {
    return this.#pending.at(-1)?.end ?? this.#flushed;
  }

  /** Appends concatenated entries of any batches. Each must contain the hash of its header. */
  append(entries: Uint8Array, headers: JoinedHeaders): void {
    assert(entries.length === headers.ends.length * ENTRY_BYTES, 'each entry needs one header');
    if (headers.ends.length === 0) return;
    this.#pending.push(new PlainRun(this.size, entries, headers));
    this.pendingBytes += entries.length + headers.bytes.length;
  }

  header(version: number): Uint8Array {
    return this.#runOf(version).header(version);
  }

  headers(from: number, to: number): Uint8Array[] {
    return Array.from({ length: to - from }, (_, i) => this.header(from + i));
  }

  /** Concatenated headers. Needs no copy if they were just appended together. */
  headerBytes(from: number, to: number): Uint8Array {
    const run = this.#runOf(from);
    return run instanceof PlainRun && to <= run.end
      ? run.headerBytes(from, to)
      : concatAll(this.headers(from, to));
  }

  /** Concatenated entries. Costs one hash for each. */
  entries(from: number, to: number): Uint8Array {
    const out = to - from === 1 ? allocateEntry() : new Uint8Array((to - from) * ENTRY_BYTES);
    for (let version = from; version < to; version++)
      this.#runOf(version).copyEntry(version, out, (version - from) * ENTRY_BYTES);
    return out;
  }

  /** The digest of an event. Like `time` and `kind`, it needs no hashing. */
  eventDigest(version: number): Uint8Array {
    return this.#runOf(version).eventDigest(version);
  }

  /** Concatenated event digests. */
  eventDigests(from: number, to: number): Uint8Array {
    const out = new Uint8Array((to - from) * DIGEST_BYTES);
    for (let version = from; version < to; version++)
      out.set(this.eventDigest(version), (version - from) * DIGEST_BYTES);
    return out;
  }

  time(version: number): number {
    return this.#runOf(version).time(version);
  }

  kind(version: number): number {
    return this.#runOf(version).kind(version);
  }

  /** Inclusive bounds of the first version with at least this time. Reads no block. */
  versionsAround(time: number): readonly [number, number] {
    return this.#loader.versionsAround(time, this.size);
  }

  /**
   * Fetches the entries, headers and level-0 tiles of these versions without blocking, and keeps
   * them in memory while the synchronous `read` runs. Ignores versions that do not exist. Other
   * reads block on the disk, and fail if their segment is evicted.
   */
  load<Result>(versions: readonly number[], read: () => Result): Promise<Result> {
    return this.#loader.load(this.#flushedAmong(versions), true, read);
  }

  /** Like `load`, without the tiles that proofs need. */
  loadHeaders<Result>(versions: readonly number[], read: () => Result): Promise<Result> {
    return this.#loader.load(this.#flushedAmong(versions), false, read);
  }

  isEvicted(version: number): boolean {
    return this.#sealed.isEvicted(version);
  }

  /**
   * Copies the entry of an evicted version into the database, so that loading it no longer needs
   * the archive. The database keeps only one such entry. Repeating the call reads nothing.
   */
  keep(version: number): Promise<void> {
    return this.#loader.keep(version);
  }

  /**
   * Undefined if the version is evicted, or `read` meets a damaged block. Apply and start-up must
   * neither wait for the archive nor fail on damage.
   */
  readLocal<Value>(version: number, read: () => Value): Value | undefined {
    return this.isEvicted(version) ? undefined : unlessDamagedSync(read);
  }

  /** A packed block. Packing is deterministic, so only one that a flush has split is repacked. */
  packed(from: number, to: number): Uint8Array {
    const stored = this.#runOf(from);
    if (stored instanceof PackedRun && stored.first === from && stored.end === to) return stored.bytes;
    const run = plainRunOf(from, this.entries(from, to), this.headers(from, to));
    return packBlock(from, to, () => run);
  }

  /** A level-0 tile that sealing has removed from the Store. */
  sealedTile(bundle: number): Uint8Array | undefined {
    const first = bundle * TILE_WIDTH;
    return first < this.#sealed.end
      ? this.#loader.tile(first)
      : this.#previous.get(tileKey(0, bundle).join());
  }

  fileOf(version: number): string {
    return this.#sealed.at(version)?.entries.name ?? fileName(this.#sealed.firstOf(version), '.entries');
  }

  /** Removes what a sealed file replaces: the unsealed one, its bundles and the level-0 tiles. */
  planRemoval({ first, end }: VersionRange): IndexChange {
    const bundles = Array.from(split(first, end, TILE_WIDTH), ([from]) => bundleOf(from));
    const rows = bundles.flatMap((bundle) => [del(keyOf(ROW.entryBundle, bundle)), del(tileKey(0, bundle))]);
    for (const { key } of rows) this.#previous.set(key.join(), this.#store.get(key));
    const commit = (): void => {
      this.#previous.clear();
      this.forget('unsealed');
    };
    return { rows, named: [], obsolete: [this.fileOf(first)], commit };
  }

  planAdoption(size: number): IndexChange {
    return {
      rows: [putNumber(keyOf(ROW.size), size)],
      named: [],
      obsolete: [],
      commit: () => (this.#flushed = size),
    };
  }

  /** Packing is deterministic, so a block gets its original bytes, and a torn write is harmless. */
  async repair(first: number, entries: Uint8Array, headers: readonly Uint8Array[]): Promise<void> {
    const run = this.#toEndOfBlock(first, entries, headers);
    for (let version = Math.max(first, this.#sealed.end); version < Math.min(run.end, this.#flushed);) {
      const block = this.#locate(version);
      version = block.end;
      if (block.first < first || block.end > run.end) continue;
      const body = packBlock(block.first, block.end, () => run);
      const bytes = frame(this.#files, body, block.first);
      if (bytes.length !== block.length) throw corrupt(`the location of entry ${block.first} is wrong`);
      await this.#files.write(this.fileOf(block.first), block.offset, bytes);
    }
    this.forget('unsealed');
  }

  /** Drops the cached blocks, after their file was replaced. */
  forget(part: 'sealed' | 'unsealed'): void {
    this.#loader.forget(part);
    this.#lastRead = undefined;
  }

  /** The length of each unsealed file according to the Store. */
  lengths(): (readonly [name: string, length: number])[] {
    return Array.from(split(this.#sealed.end, this.#flushed, this.#sealed.segmentLength), ([from, to]) => [
      this.fileOf(from),
      this.#endOf(to - 1),
    ]);
  }

  /** The first block of each unsealed file, with the versions of the whole file. */
  firstBlocks(): Block<unknown>[] {
    return Array.from(split(this.#sealed.end, this.#flushed, this.#sealed.segmentLength), ([first, end]) => ({
      ...this.#unsealedBlock(first),
      end,
    }));
  }

  /** Fixes the content of the next flush, and returns the function that writes it. */
  cut(): () => Promise<Written> {
    const first = this.#flushed;
    const size = this.size;
    const runs = this.#pending.length;
    this.pendingBytes = 0;
    const commit = (): void => {
      this.#bundles.delete(bundleOf(first));
      this.#pending.splice(0, runs);
      this.#flushed = size;
      this.#lastRead = undefined;
    };
    return async () => {
      const rows = runs > 0 ? [putNumber(keyOf(ROW.size), size)] : [];
      for (const [from, to] of split(first, size, this.#sealed.segmentLength))
        rows.push(...(await this.#writeFile(from, to)));
      return { rows, commit };
    };
  }

  /** A copy may end within an edited block. The rest of that block is then still intact here. */
  #toEndOfBlock(first: number, entries: Uint8Array, headers: readonly Uint8Array[]): PlainRun {
    const from = first + headers.length;
    const to = from > this.#sealed.end && from < this.#flushed ? this.#locate(from - 1).end : from;
    const extended = () =>
      plainRunOf(first, concatAll([entries, this.entries(from, to)]), [
        ...headers,
        ...this.headers(from, to),
      ]);
    return unlessDamagedSync(extended) ?? plainRunOf(first, entries, headers);
  }

  async #writeFile(first: number, end: number): Promise<Write[]> {
    const start = first % this.#sealed.segmentLength === 0 ? 0 : this.#endOf(first - 1);
    const blocks: Uint8Array[] = [];
    const rows: Write[] = [];
    const runOf = (version: number): PlainRun => this.#pendingRun(version);
    let offset = start;
    for (const [bundleFrom, bundleTo] of split(first, end, TILE_WIDTH)) {
      const row = new ByteWriter();
      if (bundleFrom % TILE_WIDTH === 0) row.varint(offset);
      else row.bytes(this.#bundle(bundleOf(bundleFrom)));
      for (const [from, to] of split(bundleFrom, bundleTo, BLOCK_EVENTS)) {
        const block = frame(this.#files, packBlock(from, to, runOf), from);
        blocks.push(block);
        row.varint(to - from).varint(block.length);
        offset += block.length;
      }
      rows.push(put(keyOf(ROW.entryBundle, bundleOf(bundleFrom)), row.finish()));
    }
    await this.#files.write(this.fileOf(first), start, concatAll(blocks));
    return rows;
  }

  #runOf(version: number): EventRun {
    const last = this.#lastRead;
    if (last && version >= last.first && version < last.end) return last;
    if (!isSize(version) || version >= this.size)
      assert(false, `no version ${version} in ${this.size} entries`);
    this.#lastRead = version < this.#flushed ? this.#loader.run(version) : this.#pendingRun(version);
    return this.#lastRead;
  }

  #pendingRun(version: number): PlainRun {
    const runs = this.#pending;
    return runs[bisect(0, runs.length, (at) => version < runs[at]!.end)]!;
  }

  #flushedAmong(versions: readonly number[]): number[] {
    return versions.filter((version) => version < this.#flushed && isSize(version));
  }

  #unsealedBlock(version: number): Block<PackedRun> {
    const { first, end, offset, length } = this.#locate(version);
    const parse = (bytes: Uint8Array) =>
      new PackedRun(this.#hash, unframe(this.#files, bytes, first), first, end);
    return { name: this.fileOf(first), kind: 'entries', first, end, offset, length, parse };
  }

  #endOf(version: number): number {
    const { offset, length } = this.#locate(version);
    return offset + length;
  }

  #locate(version: number): BlockLocation & { readonly first: number; readonly end: number } {
    const row = readerOf(this.#bundle(bundleOf(version)));
    for (let first = version - (version % TILE_WIDTH), offset = row.varint(); ;) {
      const end = first + row.varint();
      const length = row.varint();
      if (version < end) return { first, end, offset, length };
      first = end;
      offset += length;
    }
  }

  #bundle(bundle: number): Uint8Array {
    return this.#bundles.get(bundle, () => {
      const key = keyOf(ROW.entryBundle, bundle);
      const row = this.#store.get(key) ?? this.#previous.get(key.join());
      if (!row) throw corrupt(`the location of entry ${bundle * TILE_WIDTH} is missing`);
      return row;
    });
  }
}
