// The interfaces of segment storage. See open.ts for how segments and the Store stay consistent.
import { type WriteBuffer } from '../write-buffer.ts';

export interface Segments {
  /**
   * The only write buffer of the Store. A flush atomically covers its rows and everything added to
   * `entries` and `payloads`. `bytes` counts all three: await a flush when it is large.
   */
  readonly writeBuffer: WriteBuffer;
  readonly entries: EntrySegments;
  readonly payloads: PayloadSegments;
  /** Waits for work in flight and closes the files. Neither flushes nor closes the Store. */
  close(): Promise<void>;
}

export interface JoinedHeaders {
  /** The encoded headers, concatenated. */
  readonly bytes: Uint8Array;
  /** The offset after each header. */
  readonly ends: ArrayLike<number>;
}

/**
 * Entries and headers by version. Reads see appends immediately and throw `store-corrupt` for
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
   * Stores verified payloads, in any order. Ignores versions that are present or erased. The
   * arrays must not be modified afterwards.
   */
  add(rows: readonly NewPayload[]): void;
  has(version: number): boolean;
  /**
   * One result for each version, undefined if absent or erased. Stops after the result with which
   * payloads and names reach `bytesMax`. Rejects with `store-corrupt` for a corrupt block.
   */
  read(versions: readonly number[], bytesMax?: number): Promise<(StoredPayload | undefined)[]>;

  /** Hides the payloads until `purge` removes them. The first erasure of a version counts. */
  erase(versions: readonly number[], by: number): void;
  erasedBy(version: number): number | undefined;
  /** True while files may contain erased payloads, also after a restart. */
  readonly needsPurge: boolean;
  /** Flushes durably, then rewrites the files that contain erased payloads. Retry on failure. */
  purge(): Promise<void>;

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
  /** Up to `limit` withheld versions >= `from`, ascending. */
  withheld(from: number, limit: number): Promise<number[]>;
}

/** The platform below segments: disk-files.ts on a node, store-files.ts in memory and browsers. */
export interface SegmentFiles {
  /** The size of each file, by name. Must be the first call. */
  list(): Promise<Map<string, number>>;
  /** Returns fewer bytes only at the end of the file. */
  readSync(name: string, position: number, length: number): Uint8Array;
  read(name: string): Promise<Uint8Array>;
  /**
   * `position` is the size of the file; 0 creates it. Like `truncate` and `remove`, it survives
   * any crash that a later write to the Store survives.
   */
  append(name: string, position: number, bytes: Uint8Array): Promise<void>;
  truncate(name: string, size: number): Promise<void>;
  /** Succeeds if the file does not exist. */
  remove(name: string): Promise<void>;
  close(): void;
  checksum(bytes: Uint8Array, seed: number): number;
  compress(bytes: Uint8Array): Promise<Uint8Array>;
  /** Synchronous, because a trip to the thread pool costs more than decompressing a block. */
  decompress(bytes: Uint8Array): Uint8Array;
}
