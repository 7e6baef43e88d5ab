// The interfaces of segment storage. See open.ts for how segments and the Store stay consistent.
import type { Pool } from '../../base/workers.ts';
import { type HistoryReader } from '../../trees/history/store-layout.ts';
import { type BlockCodec, type Codec } from '../sealed/codec.ts';
import { type BundleHashes, type EntriesIndex, type PackedBundle } from '../sealed/entries-object.ts';
import {
  type Absences,
  type EncodedObject,
  type EntriesDescriptor,
  type ObjectSource,
  type PayloadsDescriptor,
  type VersionRange,
} from '../sealed/object.ts';
import { type WriteBuffer } from '../write-buffer.ts';
import { type JoinedHeaders } from './entry-block.ts';

export interface Segments {
  /**
   * The only write buffer of the Store. A flush atomically covers its rows and everything added to
   * `entries` and `payloads`. `bytes` counts all three: await a flush when it is large.
   */
  readonly writeBuffer: WriteBuffer;
  readonly entries: EntrySegments;
  readonly payloads: PayloadSegments;
  readonly sealed: SealedSegments;
  /** The rows of the history tree, including the level-0 tiles that sealing has moved. */
  readonly history: HistoryReader;
  /** Waits for work in flight and closes the files. Neither flushes nor closes the Store. */
  close(): Promise<void>;
}

/** Immutable: every change replaces the value. Reading a file that was replaced finds nothing. */
export interface SealedSegment extends VersionRange {
  /** If false, only the descriptor of the entries remains, and `payloads` is empty. */
  readonly isLocal: boolean;
  readonly entries: ObjectSource<EntriesDescriptor>;
  readonly payloads: readonly ObjectSource<PayloadsDescriptor>[];
}

/** The log as sealed objects. Changes are durable and atomic, and run one at a time. */
export interface SealedSegments {
  readonly codec: Codec;
  readonly segmentLength: number;
  /** All earlier versions are sealed. */
  readonly end: number;
  /** Versions from here on are local. */
  readonly evictedEnd: number;
  readonly unsealedPayloadBytes: number;
  /** Ascending from version 0, without gaps. */
  all(): readonly SealedSegment[];
  at(version: number): SealedSegment | undefined;
  /** False while the segment's files lag behind an erasure, or a late or withheld payload. */
  isSettled(first: number): boolean;
  /** Seals every full segment and settles the others. Needs no I/O if there is nothing to do. */
  seal(signal?: AbortSignal): Promise<void>;

  /**
   * Encodes local versions of one segment, sealed or not, from a multiple of 256: an entries
   * object, then payloads objects without deadlines. Erased payloads are already tombstones.
   */
  render(range: VersionRange): AsyncIterable<EncodedObject>;
  /**
   * Increases when payloads in or near the range are erased, expire, arrive late or become
   * withheld. Read it before `render`. It starts at 0 in each process.
   */
  revision(range: VersionRange): number;
  /** According to the database, so also for evicted versions. */
  absences(range: VersionRange): Promise<Absences>;

  /**
   * Adds verified objects to a sealed segment and deletes the payloads files named in `removed`.
   * An entries object replaces the present one, or makes an evicted segment local. Erasures are
   * applied to the new files. `added` must not wait for another change.
   */
  install(
    first: number,
    added: Iterable<EncodedObject> | AsyncIterable<EncodedObject>,
    removed?: readonly string[],
  ): Promise<void>;
  /** Deletes the files of the oldest local segment. False if it has changed or is not settled. */
  evict(segment: SealedSegment): Promise<boolean>;
  /** Appends evicted segments to a fully sealed log. An empty log takes their length. */
  adopt(descriptors: readonly EntriesDescriptor[]): Promise<void>;
  /** The footer of a sealed version. Throws `DamageError` unless this node has an intact one. */
  entriesIndex(version: number): Promise<EntriesIndex>;
  /** Reads the entries and payloads of a bundle from disk. Throws the first `DamageError`. */
  checkUnsealed(bundle: VersionRange): Promise<void>;
  /** Overwrites the unsealed blocks that lie within these verified entries. */
  repairUnsealed(first: number, entries: Uint8Array, headers: readonly Uint8Array[]): Promise<void>;
}

/**
 * Entries and headers by version. Reads see appends immediately and throw `DamageError` for
 * corrupt data. Ranges are [from, to), below `size`. Do not modify arguments or results.
 */
export interface EntrySegments {
  readonly size: number;
  /** Appends concatenated entries of any batches. Each must contain the hash of its header. */
  append(entries: Uint8Array, headers: JoinedHeaders): void;
  header(version: number): Uint8Array;
  headers(from: number, to: number): Uint8Array[];
  /** Concatenated headers. Needs no copy if they were just appended together. */
  headerBytes(from: number, to: number): Uint8Array;
  /** Concatenated entries. Costs one hash for each. */
  entries(from: number, to: number): Uint8Array;
  /** Concatenated event digests. Like `time` and `kind`, it needs no hashing. */
  eventDigests(from: number, to: number): Uint8Array;
  time(version: number): number;
  kind(version: number): number;
  /** Inclusive bounds of the first version with at least this time. Reads no block. */
  versionsAround(time: number): readonly [low: number, high: number];
  /**
   * Fetches the entries, headers and level-0 tiles of these versions without blocking, and keeps
   * them in memory while the synchronous `read` runs. Ignores versions that do not exist. Other
   * reads block on the disk, and fail if their segment is evicted.
   */
  load<Result>(versions: readonly number[], read: () => Result): Promise<Result>;
  /** Like `load`, without the tiles that proofs need. */
  loadHeaders<Result>(versions: readonly number[], read: () => Result): Promise<Result>;
  isEvicted(version: number): boolean;
}

/** A stored block, and the versions to take from it. */
export interface PayloadRead {
  readonly name: string;
  readonly offset: number;
  readonly length: number;
  readonly plainBytes: number;
  readonly versions: readonly number[];
  readonly wanted: readonly number[];
}

export interface StoredPayload {
  readonly version: number;
  readonly payload: Uint8Array;
  /** Label names: given, then derived. */
  readonly labels: readonly string[];
  /** Undefined for the default tenant. */
  readonly tenant?: string | undefined;
}

export interface NewPayload extends StoredPayload {
  /** From the entry. */
  readonly time: number;
  /** From the header; 0 for never. */
  readonly expiresAt: number;
}

export interface Holds {
  /** Changes whenever `isHeld` may change, like the version of the latest retention event. */
  readonly revision: number;
  readonly isHeld: (version: number) => boolean;
}

/** Payloads and names of client events. Reads see all changes immediately. */
export interface PayloadSegments {
  /**
   * Stores verified payloads, in any order. Ignores versions that are present, erased or
   * evicted. The arrays must not be modified afterwards.
   */
  add(rows: readonly NewPayload[]): void;
  /** False for an evicted version. */
  has(version: number): boolean;
  /**
   * One result for each version, undefined if absent or erased. Stops after the result with which
   * payloads and names reach `bytesMax`. Rejects with `DamageError` for a corrupt block.
   */
  read(versions: readonly number[], bytesMax?: number): Promise<(StoredPayload | undefined)[]>;

  /** Hides the payloads until `purge` removes them. The first erasure of a version counts. */
  erase(versions: readonly number[], by: number): void;
  erasedBy(version: number): number | undefined;
  /** True while files may contain erased payloads, also after a restart. */
  readonly needsPurge: boolean;
  /** Flushes durably, then rewrites the files that contain erased payloads. Retry on failure. */
  purge(): Promise<void>;

  /** Rewrites the file that has this version. Payloads in its corrupt blocks become withheld. */
  discardDamaged(version: number): Promise<void>;

  /** Whether `expire` may have work to do. Needs no I/O. */
  isExpiryDue(before: number, holds?: Holds): boolean;
  /**
   * Deletes the files whose payloads all have `expiresAt` <= `before`, preserving held payloads.
   * A file spans at most 1/16 of the lifetime (at least a second, at most a day). Omit `holds` if
   * there are none. Stops after the current file once the signal aborts. Returns the number of
   * payloads deleted.
   */
  expire(before: number, holds?: Holds, signal?: AbortSignal): Promise<number>;

  /** Records payloads that are owed but missing. `add` and `erase` clear the record. */
  markWithheld(versions: readonly number[]): void;
  /** For payloads that expired while they were withheld. */
  clearWithheld(versions: readonly number[]): void;
  /** Up to `limit` withheld versions >= `from` that are not evicted, ascending. */
  withheld(from: number, limit: number): Promise<number[]>;
}

/** The platform below segments: disk-files.ts on a node, store-files.ts in memory and browsers. */
export interface SegmentFiles extends BlockCodec {
  /** Threads for reads, `storedBlock` and `hashBundle`. */
  readonly pools?: {
    /** Returns the wanted rows as one uncompressed block. */
    readonly read: Pool<readonly PayloadRead[], Uint8Array>;
    readonly compress: Pool<readonly PlainBlock[], Uint8Array[]>;
    readonly hash: Pool<PackedBundle, BundleHashes>;
  };
  /** For a new log. Only tests change the default. */
  readonly segmentLength?: number | undefined;
  /** The size of each file, by name. Must be the first call. */
  list(): Promise<Map<string, number>>;
  /** Fewer bytes only at the end of the file. Undefined if it is missing or unreadable. */
  readSync(name: string, position: number, length: number): Uint8Array | undefined;
  read(name: string, position: number, length: number): Promise<Uint8Array | undefined>;
  /** Faster than `read`, but it keeps the file open and so may not notice its loss. */
  readShared(name: string, position: number, length: number): Promise<Uint8Array | undefined>;
  /**
   * `position` is at most the size of the file; 0 creates it. Like `truncate` and `remove`, it
   * survives any crash that a later write to the Store survives.
   */
  write(name: string, position: number, bytes: Uint8Array): Promise<void>;
  truncate(name: string, size: number): Promise<void>;
  /** Succeeds if the file does not exist. */
  remove(name: string): Promise<void>;
  close(): void;
}

/** A block of payloads before compression, and its first version. */
export interface PlainBlock {
  readonly first: number;
  readonly plain: Uint8Array;
}
