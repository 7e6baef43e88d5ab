// Reads and writes leaf files, in any thread.
import { closeSync, fdatasyncSync, openSync, readSync, writeFileSync } from 'node:fs';
import { mergeLeaves } from '../../../core/trees/hyper/merge-leaves.ts';
import { type Eviction } from '../../../core/trees/hyper/evict.ts';
import { bytesOf } from '../../../core/trees/hyper/slab.ts';

/** Returns false if the file ends before `bytes` is filled. */
export function readFully(fd: number, position: number, bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length;) {
    const got = readSync(fd, bytes, at, bytes.length - at, position + at);
    if (got === 0) return false;
    at += got;
  }
  return true;
}

/** Like `readFully`, starting at word `first`. */
export function readLeaves(fd: number, first: number, to: Int32Array): boolean {
  return readFully(fd, 4 * first, bytesOf(to));
}

export interface ReadSample {
  /** All reads, and page cache misses. Shared between threads. */
  readonly counts: Int32Array;
  /** A read that takes at least this long counts as a miss. */
  readonly diskMs: number;
}

export function readSampled(
  { counts, diskMs }: ReadSample,
  fd: number,
  first: number,
  to: Int32Array,
): boolean {
  const begin = performance.now();
  const isWhole = readLeaves(fd, first, to);
  Atomics.add(counts, 0, 1);
  if (performance.now() - begin >= diskMs) Atomics.add(counts, 1, 1);
  return isWhole;
}

export interface LeafJob {
  /** The file to write. */
  readonly path: string;
  /** Words per leaf. */
  readonly stride: number;
  readonly parts: readonly Eviction[];
  /** Descriptors of the existing leaf files. */
  readonly fds: ReadonlyMap<number, number>;
}

/** Reused buffers for a part's previously evicted leaves and for the merge result. */
let evicted = new Int32Array(0);
let merged = new Int32Array(0);

/** Returns the number of a truncated source file, or 0 on success. */
export function writeParts({ path, parts, fds, stride }: LeafJob): number {
  const to = openSync(path, 'w', 0o600);
  try {
    for (const part of parts) {
      const length = part.count * stride;
      if (evicted.length < length) {
        evicted = new Int32Array(2 * length);
        merged = new Int32Array(2 * length);
      }
      let at = 0;
      for (const { file, first, count } of part.extents) {
        const end = at + count * stride;
        if (!readLeaves(fds.get(file)!, first * stride, evicted.subarray(at, end))) return file;
        at = end;
      }
      writeFileSync(to, bytesOf(mergeLeaves(stride, evicted.subarray(0, at), part, merged)));
    }
    fdatasyncSync(to);
    return 0;
  } finally {
    closeSync(to);
  }
}
