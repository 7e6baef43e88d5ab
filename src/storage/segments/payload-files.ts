// Payload files and their index in the Store. Recorded bytes never change: removing payloads copies
// the others to a new file, switches the index in one durable write, and deletes the old file.
// After a crash, opening deletes whichever of the two files the index does not name.
import { ByteWriter } from '../../base/bytes.ts';
import { createConcurrencyLimiter } from '../../base/concurrency-limit.ts';
import { Lru } from '../../base/lru.ts';
import { type Mutex } from '../../base/mutex.ts';
import { concatAll } from '../../crypto/encoding.ts';
import { type Store, type Write } from '../store.ts';
import {
  del,
  EMPTY,
  frame,
  groupBy,
  keyOf,
  lastNumberOf,
  put,
  rangeOf,
  readBlock,
  readerOf,
  readVersions,
  ROW,
  unframe,
  writeVersions,
  type BlockLocation,
  type Written,
} from './layout.ts';
import {
  deadlineOf,
  decodePayloads,
  encodePayloads,
  pageOf,
  splitIntoBlocks,
  type RowOf,
} from './payload-block.ts';
import { type NewPayload, type SegmentFiles, type StoredPayload } from './types.ts';

/** A file of this size receives no further flush. It bounds the cost of erasing one payload. */
const FILE_BYTES = 8 * 1024 * 1024;
const CACHE_PAGES = 256;
const CONCURRENT_FILES = 4;
/** Each round takes a turn of the event loop, which is slow under load. */
const CONCURRENT_BLOCKS = 256;

export interface PayloadFile {
  readonly id: number;
  readonly length: number;
  /** See `deadlineOf`. */
  readonly deadline: number;
  /** The latest expiry of its payloads; 0 for never. */
  readonly expiresAt: number;
}

interface Content {
  /** Ascending, within one page. */
  readonly versions: readonly number[];
  /** The size before compression. */
  readonly plainBytes: number;
}

export interface Block extends Content, BlockLocation {
  readonly file: number;
}

interface Encoded extends Content {
  readonly bytes: Uint8Array;
}

/** New blocks, and their file with its new length. */
interface Appended {
  readonly file: PayloadFile;
  readonly blocks: readonly Block[];
}

export interface Removal {
  readonly drops: (version: number, file: PayloadFile) => boolean;
  /** Receives versions that must go with the others because their shared block is corrupt. */
  readonly onLost: (versions: readonly number[]) => Promise<void>;
}

const nameOf = (id: number): string => `${String(id).padStart(10, '0')}.payloads`;
const pageOfBlock = ({ versions }: Content): number => pageOf(versions[0]!);

export class PayloadFiles {
  readonly #store: Store;
  readonly #files: SegmentFiles;
  readonly #flushLock: Mutex;
  readonly #pages = new Lru<number, readonly Block[]>(CACHE_PAGES);
  readonly #byId = new Map<number, PayloadFile>();
  /** The file that receives new payloads, by deadline. */
  readonly #active = new Map<number, PayloadFile>();
  /** Files outside the index that may still exist. */
  readonly #obsolete = new Set<number>();
  #nextId = 0;

  /** The caller holds `flushLock` from `write` until its commit. */
  constructor(store: Store, files: SegmentFiles, flushLock: Mutex) {
    this.#store = store;
    this.#files = files;
    this.#flushLock = flushLock;
  }

  async load(): Promise<void> {
    for await (const [key, value] of this.#store.range(rangeOf(ROW.payloadFile))) {
      const [id, row] = [lastNumberOf(key), readerOf(value)];
      this.#register({ id, length: row.u64(), deadline: row.u64(), expiresAt: row.u64() });
      this.#nextId = id + 1;
    }
  }

  all(): PayloadFile[] {
    return [...this.#byId.values()];
  }

  lengths(): (readonly [name: string, length: number])[] {
    return this.all().map(({ id, length }) => [nameOf(id), length]);
  }

  find(version: number): Block | undefined {
    return this.#page(pageOf(version)).find(
      ({ versions }) => versions.at(-1)! >= version && versions.includes(version),
    );
  }

  /** Call in the same tick as `find`: the file is then read before a removal can delete it. */
  read(block: Block, isSparse: boolean): RowOf {
    const body = readBlock(this.#files, nameOf(block.file), block, block.versions[0]!);
    return decodePayloads(this.#files.decompress(body), block.versions, isSparse);
  }

  async write(rows: Iterable<NewPayload>): Promise<Written> {
    const appended: Appended[] = [];
    const limiter = createConcurrencyLimiter(CONCURRENT_FILES);
    for (const [deadline, group] of groupBy(rows, deadlineOf))
      await limiter.run(async () => appended.push(await this.#writeGroup(deadline, group)));
    await limiter.end();
    return this.#index(appended);
  }

  /** Removes payloads from a file without blocking flushes. Calls must not overlap. */
  async remove(
    id: number,
    { drops, onLost }: Removal,
  ): Promise<{ count: number; rest: PayloadFile | undefined }> {
    const file = await this.#flushLock.run(() => this.#deactivate(this.#byId.get(id)!));
    const pages: number[] = [];
    const survivors = new Map<Block, readonly number[]>();
    let count = 0;
    for await (const [key] of this.#store.range({
      from: keyOf(ROW.filePage, id),
      to: keyOf(ROW.filePage, id + 1),
    })) {
      pages.push(lastNumberOf(key));
      for (const block of this.#page(lastNumberOf(key)).filter((one) => one.file === id)) {
        const versions = block.versions.filter((version) => !drops(version, file));
        count += block.versions.length - versions.length;
        if (versions.length > 0) survivors.set(block, versions);
      }
    }
    if (count === 0) return { count, rest: file };
    const copy = survivors.size > 0 ? await this.#copy(file, survivors, onLost) : undefined;
    await this.#flushLock.run(async () => {
      const { rows, commit } = this.#index(copy ? [copy] : [], { id, pages });
      await this.#store.write(rows, { durable: true });
      commit();
    });
    this.#obsolete.add(id);
    await this.deleteObsolete();
    return { count, rest: copy?.file };
  }

  get hasObsolete(): boolean {
    return this.#obsolete.size > 0;
  }

  async deleteObsolete(): Promise<void> {
    for (const id of this.#obsolete) {
      await this.#files.remove(nameOf(id));
      this.#obsolete.delete(id);
    }
  }

  async #writeGroup(deadline: number, rows: NewPayload[]): Promise<Appended> {
    const file = this.#active.get(deadline) ?? { id: this.#nextId++, length: 0, deadline, expiresAt: 0 };
    const blocks = splitIntoBlocks(rows.sort((a, b) => a.version - b.version));
    const encoded: Encoded[] = [];
    while (blocks.length > 0)
      encoded.push(
        ...(await Promise.all(blocks.splice(0, CONCURRENT_BLOCKS).map((one) => this.#encode(one)))),
      );
    const expiresAt = rows.reduce((latest, row) => Math.max(latest, row.expiresAt), file.expiresAt);
    return this.#append({ ...file, expiresAt }, encoded);
  }

  async #copy(
    file: PayloadFile,
    survivors: ReadonlyMap<Block, readonly number[]>,
    onLost: Removal['onLost'],
  ): Promise<Appended | undefined> {
    const content = await this.#files.read(nameOf(file.id));
    const encoded: Encoded[] = [];
    for (const [block, versions] of survivors) {
      const bytes = content.subarray(block.offset, block.offset + block.length);
      const body = unframe(this.#files, bytes, block.versions[0]!);
      if (!body) await onLost(versions);
      else if (versions.length === block.versions.length) encoded.push({ ...block, bytes });
      else {
        const rowOf = decodePayloads(this.#files.decompress(body), block.versions);
        encoded.push(await this.#encode(versions.map(rowOf)));
      }
    }
    if (encoded.length === 0) return undefined;
    const id = this.#nextId++;
    try {
      return await this.#append({ ...file, id, length: 0 }, encoded);
    } catch (error) {
      this.#obsolete.add(id);
      await this.deleteObsolete();
      throw error;
    }
  }

  async #encode(rows: readonly StoredPayload[]): Promise<Encoded> {
    const plain = encodePayloads(rows);
    const bytes = frame(this.#files, await this.#files.compress(plain), rows[0]!.version);
    return { versions: rows.map(({ version }) => version), plainBytes: plain.length, bytes };
  }

  async #append(file: PayloadFile, encoded: readonly Encoded[]): Promise<Appended> {
    await this.#files.append(nameOf(file.id), file.length, concatAll(encoded.map(({ bytes }) => bytes)));
    let end = file.length;
    const blocks = encoded.map(({ versions, plainBytes, bytes: { length } }) => {
      end += length;
      return { file: file.id, offset: end - length, length, plainBytes, versions };
    });
    return { file: { ...file, length: end }, blocks };
  }

  /** The change of the index that adds blocks and optionally removes a whole file. */
  #index(appended: readonly Appended[], removed?: { id: number; pages: readonly number[] }): Written {
    const added = groupBy(
      appended.flatMap(({ blocks }) => blocks),
      pageOfBlock,
    );
    const pages = new Set([...added.keys(), ...(removed?.pages ?? [])]);
    const rows: Write[] = removed ? [del(keyOf(ROW.payloadFile, removed.id))] : [];
    for (const page of pages) {
      const blocks = [
        ...this.#page(page).filter(({ file }) => file !== removed?.id),
        ...(added.get(page) ?? []),
      ];
      const key = keyOf(ROW.payloadPage, page);
      rows.push(blocks.length > 0 ? put(key, encodePage(blocks)) : del(key));
      if (removed) rows.push(del(keyOf(ROW.filePage, removed.id, page)));
    }
    for (const { file, blocks } of appended) {
      const row = new ByteWriter().u64(file.length).u64(file.deadline).u64(file.expiresAt);
      rows.push(put(keyOf(ROW.payloadFile, file.id), row.finish()));
      for (const page of new Set(blocks.map(pageOfBlock))) rows.push(put(keyOf(ROW.filePage, file.id, page)));
    }
    const commit = (): void => {
      for (const page of pages) this.#pages.delete(page);
      for (const { file } of appended) this.#register(file);
      if (removed) this.#byId.delete(removed.id);
    };
    return { rows, commit };
  }

  #register(file: PayloadFile): void {
    this.#byId.set(file.id, this.#deactivate(file));
    if (file.length < FILE_BYTES && !this.#active.has(file.deadline)) this.#active.set(file.deadline, file);
  }

  #deactivate(file: PayloadFile): PayloadFile {
    if (this.#active.get(file.deadline)?.id === file.id) this.#active.delete(file.deadline);
    return file;
  }

  #page(page: number): readonly Block[] {
    return this.#pages.get(page, () => decodePage(this.#store.get(keyOf(ROW.payloadPage, page)) ?? EMPTY));
  }
}

function encodePage(blocks: readonly Block[]): Uint8Array {
  const row = new ByteWriter();
  for (const { file, offset, length, plainBytes, versions } of blocks)
    writeVersions(row.varint(file).varint(offset).varint(length).varint(plainBytes), versions);
  return row.finish();
}

function decodePage(bytes: Uint8Array): Block[] {
  const row = readerOf(bytes);
  return row.repeat(() => ({
    file: row.varint(),
    offset: row.varint(),
    length: row.varint(),
    plainBytes: row.varint(),
    versions: readVersions(row),
  }));
}
