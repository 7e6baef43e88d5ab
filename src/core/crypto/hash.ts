// The SHA-256 interface and its portable implementation. Entry points (cmd, client) choose the
// native or portable one and inject it.
import { sha256 } from '@noble/hashes/sha2.js';
import { assert } from '../base/errors.ts';

export const DIGEST_BYTES = 32;
export const BLOCK_BYTES = 64;
/** Maximum length of a run (see `Hash.runs`). With a prefix and padding, it fills three blocks. */
export const RUN_BYTES_MAX = 182;

export interface Hash {
  /** SHA-256 of any bytes. */
  readonly digest: (data: Uint8Array) => Uint8Array;
  /** Writes the digest to `out` at offset `at`, for contiguous digest arrays. */
  readonly digestTo: (data: Uint8Array, out: Uint8Array, at: number) => void;
  /**
   * SHA-256 of every 64-byte block of `blocks`, written to `out` 32 bytes each.
   * `out` must hold exactly half as many bytes as `blocks` and must not overlap it.
   */
  readonly blocks: (blocks: Uint8Array, out: Uint8Array) => void;
  /**
   * Hashes a batch of short messages into `out` at offset `at`. Each message is the byte `prefix`,
   * if any, and the next `runBytes` bytes of `runs` (at most RUN_BYTES_MAX). Undefined if batching
   * is no faster than `digestTo`.
   */
  readonly runs?: (
    prefix: number | undefined,
    runBytes: number,
    runs: Uint8Array,
    out: Uint8Array,
    at: number,
  ) => void;
  /** Hashes many messages at once: see `digestMany`. Undefined if `digestTo` is as fast. */
  readonly many?: (out: Uint8Array, feed: (add: AddMessage) => void) => void;
}

/**
 * Adds the message `source[from, to)` to a batch. Its digest is written at offset `at`. The caller
 * may reuse `source` afterwards.
 */
export type AddMessage = (source: Uint8Array, from: number, to: number, at: number) => void;

/** Minimum number of messages for batched hashing. Fewer leave too many SIMD lanes empty. */
const MANY_MIN = 3;

/**
 * Hashes the messages that `feed` adds, which may have any length. Their digests are in `out` only
 * after the call. `feed` must not call this function.
 */
export function digestMany(hash: Hash, out: Uint8Array, feed: (add: AddMessage) => void): void {
  if (hash.many && out.length >= MANY_MIN * DIGEST_BYTES) hash.many(out, feed);
  else feed((source, from, to, at) => hash.digestTo(source.subarray(from, to), out, at));
}

/**
 * Writes the digest of item `i` to slot `i` of `out`, and leaves the slots of absent items
 * unchanged.
 */
export function digestEach(
  hash: Hash,
  messages: readonly (Uint8Array | null | undefined)[],
  out: Uint8Array,
): void {
  digestMany(hash, out, (add) => {
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i];
      if (message) add(message, 0, message.length, i * DIGEST_BYTES);
    }
  });
}

/** SHA-256 in plain JavaScript, which runs in every runtime. */
export const portableHash: Hash = {
  digest: (data) => sha256(data),
  digestTo(data, out, at) {
    out.set(sha256(data), at);
  },
  blocks(blocks, out) {
    checkBlocks(blocks, out);
    for (let at = 0; at < blocks.length; at += BLOCK_BYTES) {
      out.set(sha256(blocks.subarray(at, at + BLOCK_BYTES)), at / 2);
    }
  },
};

/** Every implementation of `blocks` begins with this check. */
export function checkBlocks(blocks: Uint8Array, out: Uint8Array): void {
  assert(
    blocks.length % BLOCK_BYTES === 0 && out.length * 2 === blocks.length,
    `blocks of ${blocks.length} bytes into ${out.length}`,
  );
}
