// Entry segments. Files, pages and blocks cover aligned ranges of versions; a flush also ends a
// block. A page's row is varint(offset) ‖ (varint(events) ‖ varint(bytes))*, so a cold read costs
// one Store lookup and one read of a few kilobytes.
import { ByteWriter, isSize } from '../../base/bytes.ts';
import { assert } from '../../base/errors.ts';
import { Lru } from '../../base/lru.ts';
import { concatAll, encodeU64 } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { type Store, type Write } from '../store.ts';
import { allocateEntry, packBlock, PackedRun, PlainRun, type EventRun } from './entry-block.ts';
import {
  corrupt,
  frame,
  keyOf,
  put,
  readBlock,
  readerOf,
  ROW,
  type BlockLocation,
  type Written,
} from './layout.ts';
import { type EntrySegments, type JoinedHeaders, type SegmentFiles } from './types.ts';

const BLOCK_EVENTS = 32;
const PAGE_EVENTS = 256;
export const FILE_EVENTS = 2 ** 18;
const CACHE_BYTES = 8 * 1024 * 1024;
const CACHE_PAGES = 4096;

const pageOf = (version: number): number => Math.floor(version / PAGE_EVENTS);
const fileOf = (version: number): string =>
  `${String(Math.floor(version / FILE_EVENTS)).padStart(10, '0')}.entries`;

/** Splits [from, to) at the multiples of `step`. */
function* split(from: number, to: number, step: number): Generator<readonly [from: number, to: number]> {
  for (let at = from; at < to; at += step - (at % step)) yield [at, Math.min(to, at + step - (at % step))];
}

export class Entries implements EntrySegments {
  readonly #store: Store;
  readonly #files: SegmentFiles;
  readonly #hash: Hash;
  readonly #pages = new Lru<number, Uint8Array>(CACHE_PAGES);
  readonly #blocks = new Lru<number, PackedRun>(CACHE_BYTES, { weigh: (run) => run.memoryBytes });
  /** The events from `#flushed` on. */
  readonly #pending: PlainRun[] = [];
  #flushed: number;
  #lastRead: EventRun | undefined;
  /** Appended since the last cut. */
  pendingBytes = 0;

  constructor(store: Store, files: SegmentFiles, hash: Hash) {
    this.#store = store;
    this.#files = files;
    this.#hash = hash;
    const size = store.get(keyOf(ROW.size));
    this.#flushed = size ? readerOf(size).u64() : 0;
  }

  get size(): number {
    return this.#pending.at(-1)?.end ?? this.#flushed;
  }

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

  headerBytes(from: number, to: number): Uint8Array {
    const run = this.#runOf(from);
    return run instanceof PlainRun && to <= run.end
      ? run.headerBytes(from, to)
      : concatAll(this.headers(from, to));
  }

  entries(from: number, to: number): Uint8Array {
    const out = to - from === 1 ? allocateEntry() : new Uint8Array((to - from) * ENTRY_BYTES);
    for (let version = from; version < to; version++)
      this.#runOf(version).copyEntry(version, out, (version - from) * ENTRY_BYTES);
    return out;
  }

  eventDigests(from: number, to: number): Uint8Array {
    const out = new Uint8Array((to - from) * DIGEST_BYTES);
    for (let version = from; version < to; version++)
      out.set(this.#runOf(version).eventDigest(version), (version - from) * DIGEST_BYTES);
    return out;
  }

  time(version: number): number {
    return this.#runOf(version).time(version);
  }

  kind(version: number): number {
    return this.#runOf(version).kind(version);
  }

  versionsAround(): readonly [number, number] {
    return [0, this.size];
  }

  async load<Result>(_versions: readonly number[], read: () => Result): Promise<Result> {
    return read();
  }

  loadHeaders<Result>(versions: readonly number[], read: () => Result): Promise<Result> {
    return this.load(versions, read);
  }

  isEvicted(): boolean {
    return false;
  }

  /** The length of each file according to the Store. */
  lengths(): (readonly [name: string, length: number])[] {
    return Array.from(split(0, this.#flushed, FILE_EVENTS), ([from, to]) => [
      fileOf(from),
      this.#endOf(to - 1),
    ]);
  }

  /** Fixes the content of the next flush, and returns the function that writes it. */
  cut(): () => Promise<Written> {
    const [first, size, runs] = [this.#flushed, this.size, this.#pending.length];
    this.pendingBytes = 0;
    const commit = (): void => {
      this.#pages.delete(pageOf(first));
      this.#pending.splice(0, runs);
      this.#flushed = size;
      this.#lastRead = undefined;
    };
    return async () => {
      const rows = runs > 0 ? [put(keyOf(ROW.size), encodeU64(size))] : [];
      for (const [from, to] of split(first, size, FILE_EVENTS))
        rows.push(...(await this.#writeFile(from, to)));
      return { rows, commit };
    };
  }

  async #writeFile(first: number, end: number): Promise<Write[]> {
    const start = first % FILE_EVENTS === 0 ? 0 : this.#endOf(first - 1);
    const blocks: Uint8Array[] = [];
    const rows: Write[] = [];
    const runOf = (version: number): PlainRun => this.#pendingRun(version);
    let offset = start;
    for (const [pageFrom, pageTo] of split(first, end, PAGE_EVENTS)) {
      const row = new ByteWriter();
      if (pageFrom % PAGE_EVENTS === 0) row.varint(offset);
      else row.bytes(this.#page(pageOf(pageFrom)));
      for (const [from, to] of split(pageFrom, pageTo, BLOCK_EVENTS)) {
        const block = frame(this.#files, packBlock(from, to, runOf), from);
        blocks.push(block);
        row.varint(to - from).varint(block.length);
        offset += block.length;
      }
      rows.push(put(keyOf(ROW.entryPage, pageOf(pageFrom)), row.finish()));
    }
    await this.#files.append(fileOf(first), start, concatAll(blocks));
    return rows;
  }

  #runOf(version: number): EventRun {
    const last = this.#lastRead;
    if (last && version >= last.first && version < last.end) return last;
    if (!isSize(version) || version >= this.size)
      assert(false, `no version ${version} in ${this.size} entries`);
    this.#lastRead = version < this.#flushed ? this.#flushedRun(version) : this.#pendingRun(version);
    return this.#lastRead;
  }

  #pendingRun(version: number): PlainRun {
    let low = 0;
    for (let high = this.#pending.length - 1; low < high;) {
      const middle = (low + high) >>> 1;
      if (version < this.#pending[middle]!.end) high = middle;
      else low = middle + 1;
    }
    return this.#pending[low]!;
  }

  #flushedRun(version: number): PackedRun {
    const block = this.#locate(version);
    return this.#blocks.get(block.first, () => {
      const body = readBlock(this.#files, fileOf(version), block, block.first);
      return new PackedRun(this.#hash, body, block.first, block.end);
    });
  }

  #endOf(version: number): number {
    const { offset, length } = this.#locate(version);
    return offset + length;
  }

  #locate(version: number): BlockLocation & { readonly first: number; readonly end: number } {
    const row = readerOf(this.#page(pageOf(version)));
    for (let first = version - (version % PAGE_EVENTS), offset = row.varint(); ;) {
      const end = first + row.varint();
      const length = row.varint();
      if (version < end) return { first, end, offset, length };
      first = end;
      offset += length;
    }
  }

  #page(page: number): Uint8Array {
    return this.#pages.get(page, () => {
      const row = this.#store.get(keyOf(ROW.entryPage, page));
      if (!row) throw corrupt(`the location of entry ${page * PAGE_EVENTS} is missing`);
      return row;
    });
  }
}
