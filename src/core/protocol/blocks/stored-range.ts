// Consecutive events in their stored form, which a node can send without unpacking them.
//
//   range    = varint(events) ‖ sized(proof hashes) ‖ run* ‖ payloads*
//   run      = varint(events) ‖ sized(packed entries and headers)
//   payloads = versions ‖ varint(plain bytes) ‖ flag(compressed) ‖ sized(block)
//
// The runs have exactly the events of the range. Payload blocks may reach beyond it, or be absent.
import { ByteWriter, type ByteReader } from '../../base/bytes.ts';
import { concatAll } from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { TILE_WIDTH } from '../../trees/history/position.ts';
import { BLOCK_EVENTS } from './entry-block.ts';
import { readVersions, writeVersions } from './version-list.ts';
import { type RawBlock } from './raw-block.ts';
import { EVENT_BYTES_MAX } from '../limits.ts';

/**
 * Maximum uncompressed size of a block, above that of the largest event with its names. It bounds
 * the memory that a forged block can claim.
 */
export const PLAIN_BYTES_MAX = 4 * EVENT_BYTES_MAX;
export const RANGE_EVENTS_MAX = 4_096;
/**
 * Maximum uncompressed size of all payload blocks together. It bounds the work and memory that a
 * forged response can cause.
 */
export const RANGE_PLAIN_BYTES_MAX = 16 * 1024 * 1024;
/** Maximum hashes in a proof: two paths in a tree of 2^53 entries. */
const PROOF_HASHES_MAX = 106;

export interface StoredRange {
  readonly first: number;
  readonly end: number;
  /** A joint inclusion proof of all entries of the range. */
  readonly history: readonly Uint8Array[];
  readonly runs: readonly { readonly first: number; readonly end: number; readonly bytes: Uint8Array }[];
  readonly payloads: readonly RawBlock[];
}

export function encodeStoredRange({ first, end, history, runs, payloads }: StoredRange): Uint8Array {
  const out = new ByteWriter(
    [...runs, ...payloads].reduce((sum, { bytes }) => sum + bytes.length + 32, 4_096),
  );
  out.varint(end - first).sized(concatAll(history));
  for (const run of runs) out.varint(run.end - run.first).sized(run.bytes);
  for (const { versions, plainBytes, isCompressed, bytes } of payloads)
    writeVersions(out, versions).varint(plainBytes).flag(isCompressed).sized(bytes);
  return out.finish();
}

/** Reads a non-empty prefix of the versions [first, endMax). Nothing is verified. */
export function readStoredRange(reader: ByteReader, first: number, endMax: number): StoredRange {
  const end = first + reader.varint();
  if (end === first || end > endMax) reader.fail('it has other versions than were requested');
  const proof = reader.sized();
  if (proof.length % DIGEST_BYTES !== 0 || proof.length > PROOF_HASHES_MAX * DIGEST_BYTES)
    reader.fail('invalid proof');
  const history = Array.from({ length: proof.length / DIGEST_BYTES }, (_, i) =>
    proof.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES),
  );
  const runs = [];
  for (let at = first; at < end;) {
    const count = reader.varint();
    if (count === 0 || count > Math.min(BLOCK_EVENTS, end - at)) reader.fail('invalid run of entries');
    runs.push({ first: at, end: (at += count), bytes: reader.sized() });
  }
  // A block stays within one bundle, and no version is in two blocks.
  const within = { first: first - TILE_WIDTH, end: end + TILE_WIDTH };
  let versionsLeft = within.end - within.first;
  let bytesLeft = RANGE_PLAIN_BYTES_MAX;
  const payloads = reader.repeat((): RawBlock => {
    const versions = readVersions(reader, within);
    const plainBytes = reader.varint();
    versionsLeft -= Math.max(1, versions.length);
    bytesLeft -= plainBytes;
    if (versionsLeft < 0 || bytesLeft < 0 || plainBytes > PLAIN_BYTES_MAX) reader.fail('too many payloads');
    return { versions, plainBytes, isCompressed: reader.flag(), bytes: reader.sized() };
  });
  return { first, end, history, runs, payloads };
}
