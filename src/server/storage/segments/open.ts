// Segment storage: entries, headers and payloads in append-only files beside the Store.
//
// The Store is the commit point. A flush appends to the files and syncs them, then records their
// lengths in the same atomic write as all other buffered rows. Opening discards whatever the Store
// does not record, and the WAL supplies it again. So no tail is ever parsed, and a short file or a
// wrong checksum is always corruption, never the result of a crash.
//
// Opening pads a short or missing file with zeros. Its lost blocks then fail their checksums, so
// reads and repairs know only one kind of damage, and appends continue at the recorded length.
import { type Hash } from '../../../core/crypto/hash.ts';
import { leafTileOf } from '../../../core/trees/history/store-layout.ts';
import { type TenantOf } from '../../../core/protocol/tenant-cache.ts';
import { NO_REMOTE, type RemoteSegments } from '../cold/fetch-blocks.ts';
import { PayloadLoader } from '../cold/payload-loader.ts';
import { createColumnCache, type ColumnCache } from '../column-cache/column-cache.ts';
import { columnFileId } from '../column-cache/column-file.ts';
import type { ColumnJobs } from '../column-cache/jobs.ts';
import { type DamageError } from '../sealed/damage.ts';
import { type VersionRange } from '../sealed/object.ts';
import { type Store, corrupt, putNumber } from '../store.ts';
import { createWriteBuffer, type WriteBuffer } from '../write-buffer.ts';
import { Changes } from './changes.ts';
import { CHECKSUMS_ONLY, type ContentRule } from './content-rule.ts';
import { findDeleted } from './deleted-files.ts';
import { Entries } from './entries.ts';
import { keyOf, ROW } from './layout.ts';
import { PayloadFiles } from './payload-files.ts';
import { Payloads } from './payloads.ts';
import { Rewrites } from './rewrites.ts';
import { NO_CUTOFF } from './saved-cutoff.ts';
import { filesOf, SealedFiles } from './sealed-files.ts';
import { Sealer } from './sealer.ts';
import { storeFiles } from './store-files.ts';
import { type DerivedData, type SegmentFiles } from './types.ts';
import { type LoaderParts } from '../cold/entry-loader.ts';

export interface SegmentsOptions {
  readonly store: Store;
  readonly hash: Hash;
  /** Holds the segments. By default they are rows of `store`, which suits a store in memory. */
  readonly files?: SegmentFiles | undefined;
  /** The versions in a segment of a new log: a power of two from 256 to 65,536, the default. */
  readonly segmentLength?: number | undefined;
  readonly remote?: RemoteSegments | undefined;
  /** Runs searches and column builds. Without it, neither is available. */
  readonly columnJobs?: ((files: SegmentFiles) => ColumnJobs) | undefined;
  /** Resolves tenant names, to verify the payloads that `remote` returns. */
  readonly tenantOf?: TenantOf;
  /** Reads the payload of a system event from the caller's rows, so that sealing can copy it. */
  readonly systemPayload?: (version: number) => Uint8Array | undefined;
  /** Returns what verifies the content of the files, once the log is open. */
  readonly rule?: () => ContentRule | undefined;
}

/** Files and rows that describe the same state after any crash: that of the last flush. */
export interface Segments {
  /**
   * The only write buffer of the Store. A flush atomically covers its rows and everything added to
   * `entries` and `payloads`. `bytes` counts all three: await a flush when it is large.
   */
  readonly writeBuffer: WriteBuffer;
  readonly entries: Entries;
  /**
   * The payloads of client events. It can erase, so in a running node only src/server/state holds
   * it.
   */
  readonly payloads: Payloads;
  readonly sealed: Sealer;
  readonly columns: ColumnCache;
  /** The rows of the history tree, including the level-0 tiles that sealing has moved. */
  readonly history: {
    readonly get: (key: Uint8Array) => Uint8Array | undefined;
    readonly entries: (from: number, to: number) => Uint8Array;
  };
  /** Finds the files of these segments that the index names, and that someone has deleted. */
  readonly findDeleted: (range: VersionRange) => DamageError[];
  /** Waits for work in flight and closes the files. Neither flushes nor closes the Store. */
  readonly close: () => Promise<void>;
}

export const SEGMENT_NAME = /^\d+(-\d+)?\.(entries|payloads|columns|signatures)$/;

export async function openSegments({
  store,
  hash,
  files = storeFiles(store),
  segmentLength = files.segmentLength,
  systemPayload = () => undefined,
  remote = NO_REMOTE,
  tenantOf = () => undefined,
  columnJobs,
  rule: ruleIfOpen,
}: SegmentsOptions): Promise<Segments> {
  const codec = { ...files, hash };
  const pendingBytes = (): number => entries.pendingBytes + payloads.pendingBytes;
  const buffer = createWriteBuffer({ get: (key) => store.get(key), write }, pendingBytes);
  const sealed = new SealedFiles(files);
  const rewrites = new Rewrites(store, buffer, files);
  const changes = new Changes(buffer, sealed, (): number => entries.size);
  const rule = (): ContentRule => ruleIfOpen?.() ?? CHECKSUMS_ONLY;
  const parts = { store, codec, files, buffer, sealed, rewrites, changes, remote, rule };
  const entries = new Entries(parts);
  const payloadFiles = new PayloadFiles(parts);
  const loader = new PayloadLoader({ ...parts, entries, tenantOf });
  const derived: DerivedData = { follow: (...args) => columns.follow(...args) };
  const payloads: Payloads = new Payloads({
    ...parts,
    payloadFiles,
    loader,
    derived,
    revise: (...args) => sealer.revise(...args),
  });
  const sealer = new Sealer({ ...parts, entries, payloads, payloadFiles, systemPayload, derived });
  const columns = createColumnCache({ ...parts, entries, payloads }, columnJobs?.(files));
  await sealed.load(store, segmentLength);
  await changes.load(store);
  await payloadFiles.load();
  await payloads.load();
  const sizes = await files.list();
  await recover(parts, sizes, new Map([...entries.lengths(), ...payloadFiles.lengths()]));
  await columns.files.load(sizes);

  function write(...[writes, options]: Parameters<Store['write']>): Promise<void> {
    if (pendingBytes() === 0) return store.write(writes, options);
    // In the same tick as the cut of the write buffer, so that all three describe the same state.
    const cuts = [payloads.cut(), entries.cut()];
    return rewrites.indexLock.run(async () => {
      if (!ownsFiles(store))
        await store.write([putNumber(keyOf(ROW.segmentLength), sealed.segmentLength), NO_CUTOFF]);
      const writing = cuts.map((start) => start());
      await Promise.allSettled(writing);
      const written = await Promise.all(writing);
      await store.write([...writes, ...written.flatMap(({ rows }) => rows)], options);
      for (const { commit } of written) commit();
    });
  }

  async function close(): Promise<void> {
    await rewrites.idle();
    await columns.files.idle();
    files.close();
  }

  function get(key: Uint8Array): Uint8Array | undefined {
    const bundle = leafTileOf(key);
    return (bundle === undefined ? undefined : entries.sealedTile(bundle)) ?? buffer.get(key);
  }

  const history = { get, entries: (from: number, to: number) => entries.entries(from, to) };
  return {
    writeBuffer: buffer,
    entries,
    payloads,
    sealed: sealer,
    columns,
    history,
    findDeleted: (range) => findDeleted({ files, sealed, entries, payloadFiles }, range),
    close,
  };
}

function ownsFiles(store: Store): boolean {
  return store.get(keyOf(ROW.segmentLength)) !== undefined;
}

/** Gives the files their recorded lengths. Changes nothing if the Store is not theirs. */
async function recover(
  { store, files, sealed }: LoaderParts,
  listing: ReadonlyMap<string, number>,
  lengths: ReadonlyMap<string, number>,
): Promise<void> {
  const sizes = new Map([...listing].filter(([name]) => columnFileId(name) === undefined));
  // Damage to a sealed file affects only the reads of that file, and can be repaired.
  for (const { name } of sealed.all().flatMap(filesOf)) sizes.delete(name);
  const sizeOf = (name: string): number => sizes.get(name) ?? 0;
  const short = [...lengths].filter(([name, length]) => sizeOf(name) < length);
  const excess = [...sizes].filter(
    ([name, size]) => SEGMENT_NAME.test(name) && size > (lengths.get(name) ?? -1),
  );
  // An older copy of the Store names files that were replaced, and would delete their successors.
  const unknown = excess.find(([name]) => !lengths.has(name));
  if (short[0] && unknown)
    throw corrupt(`${short[0][0]} is short or missing, and the database does not know ${unknown[0]}`);
  for (const [name, length] of short)
    await files.write(name, sizeOf(name), new Uint8Array(length - sizeOf(name)));
  if (excess.length === 0) return;
  // A lost database must not cause the deletion of every event.
  if (!ownsFiles(store)) throw corrupt('the database that belongs to them is missing');
  // After a process crash, the write that made a file obsolete may be visible but not yet durable.
  await store.write([], { durable: true });
  for (const [name] of excess) {
    const length = lengths.get(name);
    await (length === undefined ? files.remove(name) : files.truncate(name, length));
  }
}
