// Shared types of segment storage. See open.ts for how segments and the Store stay consistent.
import type { Pool } from '../../../core/base/workers.ts';
import { type BlockCodec } from '../sealed/codec.ts';
import { type BundleHashes, type PackedBundle } from '../sealed/entries-object.ts';
import {
  type EntriesDescriptor,
  type ObjectSource,
  type PayloadsDescriptor,
  type VersionRange,
} from '../sealed/object.ts';
import { type Gaps } from '../sealed/gaps.ts';

/** Immutable: every change replaces the value. Reading a file that was replaced finds nothing. */
export interface SealedSegment extends VersionRange {
  /** False once evicted: only the descriptor of the entries remains, and `payloads` is empty. */
  readonly isLocal: boolean;
  readonly entries: ObjectSource<EntriesDescriptor>;
  readonly payloads: readonly ObjectSource<PayloadsDescriptor>[];
  /** The gaps in the local entries file. The manifest lists those of an evicted segment. */
  readonly lost: Gaps;
}

/** Stored blocks, and the rows to take from each. Objects would be slow to send to a thread. */
export interface PayloadReads {
  readonly names: readonly string[];
  /** See `encodeReads`. */
  readonly blocks: Uint8Array;
}

export interface PayloadJob extends PayloadReads {
  readonly directory: string;
  /** Changes whenever a path may have lost its file, so that a thread closes what it kept open. */
  readonly generation: number;
}

/** What is computed from payloads and reveals their content, and so must follow their removal. */
export interface DerivedData {
  /**
   * Resolves once it has nothing of the payloads that a range of one segment no longer has. The
   * cause is an `absence` (an erasure or a loss), an `expiry`, or a `repair`, which may change any.
   */
  readonly follow: (range: VersionRange, cause: 'absence' | 'expiry' | 'repair') => Promise<void>;
}

export interface StoredPayload {
  readonly version: number;
  readonly payload: Uint8Array;
  /** Label names: given, then derived. */
  readonly labels: readonly string[];
  /** The tenant's name. Undefined for the default tenant. */
  readonly tenant?: string | undefined;
}

export interface NewPayload extends StoredPayload {
  /** The log time, from the entry. */
  readonly time: number;
  /** The expiry time, from the header; 0 for never. */
  readonly expiresAt: number;
}

export interface Holds {
  /** Changes whenever a payload for which `isHeld` was true may be held no longer. */
  readonly revision: number;
  /** Whether an expired payload must stay. */
  readonly isHeld: (version: number) => boolean;
}

/** The platform below segments: disk-files.ts on a node, store-files.ts in memory and browsers. */
export interface SegmentFiles extends BlockCodec {
  /** Threads for reads, `storedBlock` and `hashBundle`. */
  readonly pools?: {
    /** Returns the wanted rows as one uncompressed block. */
    readonly read: Pool<PayloadReads, Uint8Array>;
    readonly compress: Pool<readonly PlainBlock[], Uint8Array[]>;
    readonly hash: Pool<PackedBundle, BundleHashes>;
  };
  /** The versions in a segment of a new log. Only tests change the default. */
  readonly segmentLength?: number | undefined;
  /** The size of each file, by name. Must be the first call. */
  list(): Promise<Map<string, number>>;
  /** True also for an unreadable file. Later reads use no descriptor from before this call. */
  exists(name: string): boolean;
  /** Reads `length` bytes, or fewer at the end. Undefined if the file is missing or unreadable. */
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
  /** Deletes a file, if it exists. */
  remove(name: string): Promise<void>;
  close(): void;
}

/** A block of payloads before compression, and its first version. */
export interface PlainBlock {
  readonly first: number;
  readonly plain: Uint8Array;
}
