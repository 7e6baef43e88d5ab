// Reads and caches flushed entries and level-0 tiles. Local blocks have checksums. An evicted
// bundle is verified against its segment's descriptor, which sealing verified against the tree.
import { QedError } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { concatAll, encodeU64, readU64, U64_BYTES } from '../../../core/crypto/encoding.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { type Codec } from '../sealed/codec.ts';
import { unlessDamagedSync } from '../sealed/damage.ts';
import { entriesFooter, type EntriesIndex } from '../sealed/entries-object.ts';
import { decodeBlock, type Block } from '../sealed/object.ts';
import { BLOCK_EVENTS, type PackedRun } from '../../../core/protocol/blocks/entry-block.ts';
import { keyOf, bundleOf, ROW } from '../segments/layout.ts';
import { type SealedFiles } from '../segments/sealed-files.ts';
import { type SealedSegment, type SegmentFiles } from '../segments/types.ts';
import { type WriteBuffer } from '../write-buffer.ts';
import { BlockFetch, localReader, readBlockSync, relocating, type RemoteSegments } from './fetch-blocks.ts';
import { type Store, put } from '../store.ts';
import { bisect } from '../../../core/base/bisect.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { checkNotLost, gapAt } from '../sealed/gaps.ts';

const TILE_BYTES = 9 * 1024;
/** Approximately. */
const FOOTER_BYTES = 32 * 1024;

export interface LoaderParts {
  readonly store: Store;
  readonly codec: Codec;
  readonly files: SegmentFiles;
  readonly buffer: WriteBuffer;
  readonly sealed: SealedFiles;
  readonly remote: RemoteSegments;
}

/** What one request has loaded. It stays in memory whatever the caches evict. */
class Pinned {
  readonly tiles = new Map<number, Uint8Array>();
  /** Flushes split the aligned blocks of an unsealed segment. */
  readonly #runs = new Map<number, PackedRun[]>();

  add(run: PackedRun): void {
    this.#runs.set(blockOf(run.first), [run, ...(this.#runs.get(blockOf(run.first)) ?? [])]);
  }

  run(version: number): PackedRun | undefined {
    return this.#runs.get(blockOf(version))?.find(({ first, end }) => first <= version && version < end);
  }
}

/** What a proof of one evicted version needs. */
interface KeptEntry {
  readonly version: number;
  readonly run: PackedRun;
  readonly tile: Uint8Array;
}

const blockOf = (version: number): number => version - (version % BLOCK_EVENTS);
const runCache = (bytes: number) => new Lru<number, PackedRun>(bytes, { weigh: (run) => run.memoryBytes });

export class EntryLoader {
  readonly #parts: LoaderParts;
  readonly #unsealedBlock: (version: number) => Block<PackedRun>;
  readonly #sealedRuns = runCache(memoryBudget().sealedEntries);
  readonly #unsealedRuns = runCache(memoryBudget().unsealedEntries);
  readonly #tiles = new Lru<number, Uint8Array>(memoryBudget().entryTiles / TILE_BYTES);
  readonly #indexes = new Lru<string, EntriesIndex>(memoryBudget().entryFooters / FOOTER_BYTES);
  #pinned: Pinned | undefined;
  /** Undefined until the row is read, and null if the row is absent or unusable. */
  #kept: KeptEntry | null | undefined;

  constructor(parts: LoaderParts, unsealedBlock: (version: number) => Block<PackedRun>) {
    this.#parts = parts;
    this.#unsealedBlock = unsealedBlock;
  }

  /** Blocks on the disk unless the version is loaded or cached. */
  run(version: number): PackedRun {
    const { files, sealed } = this.#parts;
    const pinned = this.#pinned?.run(version);
    if (pinned) return pinned;
    if (version >= sealed.end) {
      const block = this.#unsealedBlock(version);
      return this.#unsealedRuns.peekOrLoad(block.first, () => readBlockSync(files, block));
    }
    const index = this.#localIndex(version);
    return this.#sealedRuns.peekOrLoad(blockOf(version), () => readBlockSync(files, index.run(version)));
  }

  /** The tile of a sealed version. */
  tile(version: number): Uint8Array {
    return (
      this.#pinned?.tiles.get(bundleOf(version)) ??
      readBlockSync(this.#parts.files, this.#localIndex(version).tile(version))
    );
  }

  /** The versions must be flushed. */
  async load<Result>(versions: readonly number[], withTiles: boolean, read: () => Result): Promise<Result> {
    // The usual case for a receipt.
    if (versions.length === 0) return read();
    const pinned = new Pinned();
    const { end } = this.#parts.sealed;
    const kept = this.#keptEntry();
    // The other versions of its block take the usual path, which reports them if they are lost.
    const others =
      kept && versions.includes(kept.version) ? versions.filter((one) => one !== kept.version) : versions;
    const missing = others.filter((version, i) => {
      const isSameBlock = version < end && i > 0 && blockOf(version) === blockOf(others[i - 1]!);
      return !isSameBlock && !this.#pinCached(pinned, version, withTiles);
    });
    if (missing.length > 0)
      await relocating(this.#parts.remote, () => this.#pinMissing(pinned, missing, withTiles));
    if (kept && others !== versions) {
      pinned.add(kept.run);
      pinned.tiles.set(bundleOf(kept.version), kept.tile);
    }
    const outer = this.#pinned;
    this.#pinned = pinned;
    try {
      return read();
    } finally {
      this.#pinned = outer;
    }
  }

  /** The version must be evicted. Does nothing if it is lost. */
  async keep(version: number): Promise<void> {
    if (this.#keptEntry()?.version === version) return;
    const { sealed, remote, buffer } = this.#parts;
    const segment = sealed.at(version)!;
    await relocating(remote, async () => {
      const { name, lost } = await remote.entries(segment.entries.descriptor);
      if (gapAt(lost, version)) return;
      const fetch = new BlockFetch(remote);
      const addBundle = (index: EntriesIndex): void =>
        fetch.add({ ...index.bundle(version), name }, (_, bytes) => {
          buffer.add([put(keyOf(ROW.keptEntry), concatAll([encodeU64(version), bytes]))]);
          this.#kept = undefined;
        });
      const index = this.#knownIndex(segment);
      if (index) addBundle(index);
      else this.#addFooter(fetch, segment, name, addBundle);
      // The first round may be for the footer.
      await fetch.run();
      await fetch.run();
    });
  }

  /** Narrows the search for the first version with this time, as far as footers are at hand. */
  versionsAround(time: number, size: number): readonly [low: number, high: number] {
    const { sealed } = this.#parts;
    const next = firstFrom(
      0,
      sealed.end,
      sealed.segmentLength,
      (at) => sealed.at(at)!.entries.descriptor.time >= time,
    );
    const segment = sealed.at(next - 1);
    if (!segment) return [0, sealed.end > 0 ? 0 : size];
    const index = this.#knownIndex(segment);
    const high = index
      ? firstFrom(segment.first, next, TILE_WIDTH, (at) => index.summary(at).time >= time)
      : next;
    return [index ? high - TILE_WIDTH : segment.first, high === sealed.end ? size : high];
  }

  /** Drops the cached blocks, after a file was replaced. */
  forget(part: 'sealed' | 'unsealed'): void {
    for (const cache of part === 'sealed' ? [this.#sealedRuns, this.#tiles] : [this.#unsealedRuns])
      cache.clear();
  }

  #keptEntry(): KeptEntry | null {
    if (this.#kept === undefined) this.#kept = unlessDamagedSync(() => this.#readKept()) ?? null;
    return this.#kept;
  }

  /** Verifies the row as it would a bundle from the archive. */
  #readKept(): KeptEntry | undefined {
    const row = this.#parts.buffer.get(keyOf(ROW.keptEntry));
    const version = row && readU64(row);
    if (!row || version === undefined) return undefined;
    const segment = this.#parts.sealed.at(version);
    const index = segment && this.#knownIndex(segment);
    if (!index) return undefined;
    const { first, runs, tile } = decodeBlock(index.bundle(version), row.subarray(U64_BYTES));
    return { version, run: runs[(blockOf(version) - first) / BLOCK_EVENTS]!, tile };
  }

  /** Returns false if something must be fetched. */
  #pinCached(pinned: Pinned, version: number, withTiles: boolean): boolean {
    const isSealed = version < this.#parts.sealed.end;
    const needsTile = withTiles && isSealed;
    const tile = needsTile && (pinned.tiles.get(bundleOf(version)) ?? this.#tiles.peek(bundleOf(version)));
    if (tile) pinned.tiles.set(bundleOf(version), tile);
    if (!pinned.run(version)) {
      const run = isSealed ? this.#sealedRuns.peek(blockOf(version)) : this.#cachedUnsealed(version);
      if (!run) return false;
      pinned.add(run);
    }
    return tile !== undefined;
  }

  /** Most blocks are aligned, which saves locating them. */
  #cachedUnsealed(version: number): PackedRun | undefined {
    const run = this.#unsealedRuns.peek(blockOf(version));
    return run && version < run.end ? run : this.#unsealedRuns.peek(this.#unsealedBlock(version).first);
  }

  async #pinMissing(pinned: Pinned, versions: readonly number[], withTiles: boolean): Promise<void> {
    const { sealed } = this.#parts;
    const local = new BlockFetch(localReader(this.#parts.files));
    const remote = new BlockFetch(this.#parts.remote);
    const bySegment = new Map<SealedSegment, Set<number>>();
    for (const version of versions) {
      const segment = sealed.at(version);
      if (segment)
        bySegment.set(segment, (bySegment.get(segment) ?? new Set<number>()).add(blockOf(version)));
      else local.add(this.#unsealedBlock(version), (run) => pinned.add(cached(this.#unsealedRuns, run)));
    }
    let hasFooters = true;
    for (const [segment, firsts] of bySegment) {
      const { name, lost } = segment.isLocal
        ? { name: segment.entries.name, lost: segment.lost }
        : await this.#parts.remote.entries(segment.entries.descriptor);
      for (const first of firsts) checkNotLost(lost, first);
      const addBlocks = (index: EntriesIndex): void => {
        for (const first of firsts) {
          if (!segment.isLocal) this.#addBundle(remote, pinned, { ...index.bundle(first), name }, firsts);
          else this.#addLocal(local, pinned, index, { first, withTiles });
        }
      };
      const index = this.#knownIndex(segment);
      if (index) addBlocks(index);
      else this.#addFooter(segment.isLocal ? local : remote, segment, name, addBlocks);
      hasFooters &&= index !== undefined;
    }
    if (!hasFooters) await Promise.all([local.run(), remote.run()]);
    await Promise.all([local.run(), remote.run()]);
  }

  #addLocal(
    fetch: BlockFetch,
    pinned: Pinned,
    index: EntriesIndex,
    { first, withTiles }: { first: number; withTiles: boolean },
  ): void {
    if (!pinned.run(first)) fetch.add(index.run(first), (run) => pinned.add(cached(this.#sealedRuns, run)));
    if (withTiles && !pinned.tiles.has(bundleOf(first)))
      fetch.add(index.tile(first), (tile) => this.#pinTile(pinned, first, tile));
  }

  /** Only a whole bundle can be verified, and it costs no more requests than one block. */
  #addBundle(
    fetch: BlockFetch,
    pinned: Pinned,
    bundle: ReturnType<EntriesIndex['bundle']>,
    wanted: ReadonlySet<number>,
  ): void {
    fetch.add(bundle, ({ first, tile, runs }) => {
      this.#pinTile(pinned, first, tile);
      for (const run of runs) {
        cached(this.#sealedRuns, run);
        if (wanted.has(run.first)) pinned.add(run);
      }
    });
  }

  #addFooter(
    fetch: BlockFetch,
    segment: SealedSegment,
    name: string,
    use: (index: EntriesIndex) => void,
  ): void {
    const { codec, buffer } = this.#parts;
    fetch.add({ ...entriesFooter(codec, segment.entries), name }, (index, bytes) => {
      // Eviction stores the footer, but a node that joined from a snapshot never had it.
      if (!segment.isLocal) buffer.add([put(keyOf(ROW.evictedFooter, segment.first), bytes)]);
      use(this.#indexes.get(segment.entries.name, () => index));
    });
  }

  #pinTile(pinned: Pinned, version: number, tile: Uint8Array): void {
    pinned.tiles.set(
      bundleOf(version),
      this.#tiles.peekOrLoad(bundleOf(version), () => tile),
    );
  }

  /** The index of a segment's entries. Undefined if getting it would take a read of the object. */
  #knownIndex({ first, isLocal, entries }: SealedSegment): EntriesIndex | undefined {
    const known = this.#indexes.peek(entries.name);
    if (known || isLocal) return known;
    const row = this.#parts.buffer.get(keyOf(ROW.evictedFooter, first));
    return (
      row &&
      this.#indexes.get(entries.name, () => decodeBlock(entriesFooter(this.#parts.codec, entries), row))
    );
  }

  #localIndex(version: number): EntriesIndex {
    const { codec, files, sealed } = this.#parts;
    checkLocal(sealed, version);
    const { entries, lost } = sealed.at(version)!;
    checkNotLost(lost, version);
    return this.#indexes.peekOrLoad(entries.name, () => readBlockSync(files, entriesFooter(codec, entries)));
  }
}

export function checkLocal(sealed: SealedFiles, version: number): void {
  if (sealed.isEvicted(version))
    throw new QedError(
      'store-failed',
      `cannot read version ${version} from this disk: it is only in the archive`,
    );
}

function cached(cache: Lru<number, PackedRun>, run: PackedRun): PackedRun {
  return cache.peekOrLoad(run.first, () => run);
}

/** The first multiple of `step` in [from, to) from which on `test` passes, or `to`. */
function firstFrom(from: number, to: number, step: number, test: (version: number) => boolean): number {
  return step * bisect(from / step, to / step, (at) => test(at * step));
}
