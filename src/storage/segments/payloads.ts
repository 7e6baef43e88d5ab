// Payload segments: buffering, erasure, expiry and the list of withheld payloads. Removing payloads
// from a file also drops the cache, so no copy of an erased payload outlives its file.
import { ByteWriter } from '../../base/bytes.ts';
import { Lru } from '../../base/lru.ts';
import { Mutex } from '../../base/mutex.ts';
import { encodeU64 } from '../../crypto/encoding.ts';
import { type Store } from '../store.ts';
import { type WriteBuffer } from '../write-buffer.ts';
import {
  del,
  groupBy,
  keyOf,
  lastNumberOf,
  put,
  rangeOf,
  readerOf,
  readVersions,
  ROW,
  writeVersions,
  type Written,
} from './layout.ts';
import { pageOf, sizeOf, type RowOf } from './payload-block.ts';
import { type Block, type PayloadFile, type PayloadFiles, type Removal } from './payload-files.ts';
import { type Holds, type NewPayload, type PayloadSegments, type StoredPayload } from './types.ts';

/** The decompressed blocks that one read retains. */
const READ_BLOCKS = 64;
/** The number of erasures that one pass over the files applies. */
const PURGE_JOBS = 100;
const CACHE_BYTES = 40 * 1024 * 1024;
/** The approximate memory of a cached row, without its payload and names. */
const ROW_BYTES = 600;

const createCache = () =>
  new Lru<number, StoredPayload>(CACHE_BYTES, { weigh: (row) => ROW_BYTES + sizeOf(row) });

const encodeVersions = (versions: Iterable<number>): Uint8Array =>
  writeVersions(
    new ByteWriter(),
    [...versions].sort((a, b) => a - b),
  ).finish();
const hasExpired = ({ expiresAt }: { readonly expiresAt: number }, before: number): boolean =>
  expiresAt > 0 && expiresAt <= before;

/** A copy does not retain the rest of its block. */
function copyOf({ version, payload, labels, tenant }: StoredPayload): StoredPayload {
  return { version, payload: new Uint8Array(payload), labels, tenant };
}

export class Payloads implements PayloadSegments {
  readonly #store: Store;
  readonly #buffer: WriteBuffer;
  readonly #files: PayloadFiles;
  readonly #maintenance = new Mutex();
  /** Expired files with only held payloads, and the revision of the holds that showed it. */
  readonly #held = new WeakMap<PayloadFile, number>();
  /** Rows of sparse reads, which decompress a block for each. Scans bypass it. */
  #cache = createCache();
  #pending = new Map<number, NewPayload>();
  #flushing = new Map<number, NewPayload>();
  /** No later version is stored, so appends need no lookup. */
  #lastStored = -1;
  #lastStoredPage = -1;
  #lastErased = -1;
  #lastWithheldPage = -1;
  #purgeJobs = 0;
  /** Added since the last cut. */
  pendingBytes = 0;

  constructor(store: Store, buffer: WriteBuffer, files: PayloadFiles) {
    this.#store = store;
    this.#buffer = buffer;
    this.#files = files;
  }

  async load(): Promise<void> {
    this.#lastStoredPage = await this.#lastOf(ROW.payloadPage);
    this.#lastErased = await this.#lastOf(ROW.erased);
    this.#lastWithheldPage = await this.#lastOf(ROW.withheld);
    for await (const _ of this.#store.range(rangeOf(ROW.purge))) this.#purgeJobs += 1;
  }

  add(rows: readonly NewPayload[]): void {
    for (const row of rows) {
      if (this.#isStored(row.version) || this.#isErased(row.version)) continue;
      this.#pending.set(row.version, row);
      this.#lastStored = Math.max(this.#lastStored, row.version);
      this.pendingBytes += sizeOf(row);
    }
    if (this.#lastWithheldPage >= 0) this.clearWithheld(rows.map(({ version }) => version));
  }

  has(version: number): boolean {
    return this.#isStored(version) && !this.#isErased(version);
  }

  // eslint-disable-next-line @typescript-eslint/require-await -- reports corruption by rejecting
  async read(versions: readonly number[], bytesMax = Infinity): Promise<(StoredPayload | undefined)[]> {
    const isSparse = Math.abs(versions.at(-1)! - versions[0]!) >= 2 * versions.length;
    // Events with different lifetimes alternate between blocks.
    const blocks = new Lru<Block, RowOf>(READ_BLOCKS);
    const load = (version: number): StoredPayload | undefined => {
      const found = this.#find(version);
      if (!found || !('file' in found)) return found && copyOf(found);
      return blocks.peekOrLoad(found, () => this.#files.read(found, isSparse))(version);
    };
    const results: (StoredPayload | undefined)[] = [];
    let bytes = 0;
    for (const version of versions) {
      const found = this.#isErased(version) ? undefined : (this.#cache.peek(version) ?? load(version));
      const row = found && isSparse ? this.#cache.peekOrLoad(version, () => copyOf(found)) : found;
      results.push(row);
      bytes += row ? sizeOf(row) : 0;
      if (bytes >= bytesMax) break;
    }
    return results;
  }

  erase(versions: readonly number[], by: number): void {
    const fresh = [...new Set(versions)].filter((version) => !this.#isErased(version));
    if (fresh.length === 0) return;
    for (const version of fresh) {
      this.#pending.delete(version);
      // A pending payload has no file whose purge would drop the cache.
      this.#cache.delete(version);
      this.#lastErased = Math.max(this.#lastErased, version);
    }
    this.#buffer.add(fresh.map((version) => put(keyOf(ROW.erased, version), encodeU64(by))));
    this.#buffer.add([put(keyOf(ROW.purge, fresh[0]!), encodeVersions(fresh))]);
    this.#purgeJobs += 1;
    this.clearWithheld(fresh);
  }

  erasedBy(version: number): number | undefined {
    const row = version <= this.#lastErased ? this.#buffer.get(keyOf(ROW.erased, version)) : undefined;
    return row && readerOf(row).u64();
  }

  get needsPurge(): boolean {
    return this.#purgeJobs > 0;
  }

  purge(): Promise<void> {
    return this.#maintain(async () => {
      while ((await this.#purgeSome()) === PURGE_JOBS);
    });
  }

  isExpiryDue(before: number, holds?: Holds): boolean {
    if (this.#files.hasObsolete || this.#expiredFiles(before, holds).length > 0) return true;
    return [...this.#pending.values(), ...this.#flushing.values()].some((row) => hasExpired(row, before));
  }

  async expire(before: number, holds?: Holds, signal?: AbortSignal): Promise<number> {
    if (!this.isExpiryDue(before, holds)) return 0;
    const revision = holds?.revision;
    // A flush may have extended the file since it was selected.
    const drops: Removal['drops'] = (version, file) => hasExpired(file, before) && !holds?.isHeld(version);
    return this.#maintain(async () => {
      let deleted = 0;
      for (const { id } of this.#expiredFiles(before, holds)) {
        const { count, rest } = await this.#remove(id, drops);
        if (rest && revision !== undefined && hasExpired(rest, before)) this.#held.set(rest, revision);
        deleted += count;
        if (signal?.aborted) break;
      }
      return deleted;
    });
  }

  markWithheld(versions: readonly number[]): void {
    this.#setWithheld(
      versions.filter((version) => !this.#isStored(version) && !this.#isErased(version)),
      'add',
    );
  }

  clearWithheld(versions: readonly number[]): void {
    this.#setWithheld(
      versions.filter((version) => pageOf(version) <= this.#lastWithheldPage),
      'delete',
    );
  }

  async withheld(from: number, limit: number): Promise<number[]> {
    if (pageOf(from) > this.#lastWithheldPage) return [];
    await this.#buffer.flush({ durable: false });
    const versions: number[] = [];
    for await (const [, row] of this.#store.range({
      ...rangeOf(ROW.withheld),
      from: keyOf(ROW.withheld, pageOf(from)),
    })) {
      versions.push(...readVersions(readerOf(row)).filter((version) => version >= from));
      if (versions.length >= limit) break;
    }
    return versions.slice(0, limit);
  }

  /** Fixes the content of the next flush, and returns the function that writes it. */
  cut(): () => Promise<Written> {
    this.#flushing = this.#pending;
    this.#pending = new Map();
    this.pendingBytes = 0;
    return async () => {
      const written = await this.#files.write(this.#flushing.values());
      const commit = (): void => {
        written.commit();
        this.#flushing = new Map();
      };
      return { rows: written.rows, commit };
    };
  }

  idle(): Promise<void> {
    return this.#maintenance.idle();
  }

  /** Flushes durably first, so that recovery from the WAL cannot restore what the task removes. */
  #maintain<Result>(task: () => Promise<Result>): Promise<Result> {
    return this.#maintenance.run(async () => {
      await this.#buffer.flush({ durable: true });
      await this.#files.deleteObsolete();
      return task();
    });
  }

  async #purgeSome(): Promise<number> {
    const jobs: Uint8Array[] = [];
    const versions = new Set<number>();
    for await (const [key, row] of this.#store.range({ ...rangeOf(ROW.purge), limit: PURGE_JOBS })) {
      jobs.push(key);
      for (const version of readVersions(readerOf(row))) versions.add(version);
    }
    for (const id of new Set(Array.from(versions, (version) => this.#files.find(version)?.file)))
      if (id !== undefined) await this.#remove(id, (version) => versions.has(version));
    this.#buffer.add(jobs.map(del));
    await this.#buffer.flush({ durable: false });
    this.#purgeJobs -= jobs.length;
    return jobs.length;
  }

  #remove(id: number, drops: Removal['drops']): ReturnType<PayloadFiles['remove']> {
    const onLost: Removal['onLost'] = (versions) => {
      this.#setWithheld(
        versions.filter((version) => !this.#isErased(version)),
        'add',
      );
      return this.#buffer.flush({ durable: false });
    };
    return this.#files.remove(id, { drops, onLost }).finally(() => (this.#cache = createCache()));
  }

  #expiredFiles(before: number, holds: Holds | undefined): PayloadFile[] {
    return this.#files
      .all()
      .filter((file) => hasExpired(file, before) && (!holds || this.#held.get(file) !== holds.revision));
  }

  #find(version: number): Block | StoredPayload | undefined {
    if (version > this.#lastStored && pageOf(version) > this.#lastStoredPage) return undefined;
    return this.#pending.get(version) ?? this.#flushing.get(version) ?? this.#files.find(version);
  }

  #isStored(version: number): boolean {
    return this.#find(version) !== undefined;
  }

  #isErased(version: number): boolean {
    return this.erasedBy(version) !== undefined;
  }

  #setWithheld(versions: readonly number[], change: 'add' | 'delete'): void {
    for (const [page, group] of groupBy(versions, pageOf)) {
      const key = keyOf(ROW.withheld, page);
      const row = this.#buffer.get(key);
      const withheld = new Set(row && readVersions(readerOf(row)));
      const sizeBefore = withheld.size;
      for (const version of group) withheld[change](version);
      if (withheld.size === sizeBefore) continue;
      this.#buffer.add([withheld.size > 0 ? put(key, encodeVersions(withheld)) : del(key)]);
      this.#lastWithheldPage = Math.max(this.#lastWithheldPage, page);
    }
  }

  async #lastOf(row: number): Promise<number> {
    for await (const [key] of this.#store.range({ ...rangeOf(row), reverse: true, limit: 1 }))
      return lastNumberOf(key);
    return -1;
  }
}
