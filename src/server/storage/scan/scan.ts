// Finds the intact blocks in the bytes of a segment file, sealed or not. The index of a file is in
// the database or its footer, and either may be what is damaged, so the blocks must delimit
// themselves: an entries block ends where its checksum matches, a payloads block with its DEFLATE
// stream. After damage, the scan resumes at the next offset at which a block can begin.
import { inflateRawSync } from 'node:zlib';
import { viewOf, parserOf } from '../../../core/base/bytes.ts';
import { decodeJson } from '../../../core/crypto/encoding.ts';
import { nodeCodec as codec } from '../sealed/codec-node.ts';
import { CHECKSUM_BYTES } from '../sealed/codec.ts';
import { entriesFooter } from '../sealed/entries-object.ts';
import { describeObject, SEGMENT_LENGTH } from '../sealed/object.ts';
import {
  BLOCK_EVENTS,
  findBlockStart,
  PackedRun,
  skipEvent,
} from '../../../core/protocol/blocks/entry-block.ts';
import { type BlockLocation } from '../segments/layout.ts';
import { decodePayloads } from '../segments/payload-block.ts';
import { PLAIN_BYTES_MAX } from '../../../core/protocol/blocks/stored-range.ts';
import { type StoredPayload } from '../segments/types.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { seedOf, versionOf, withBitCorrected } from './checksums.ts';

export interface ScannedEntries {
  /** Ascending, with gaps where blocks are lost. */
  readonly runs: readonly PackedRun[];
  /** The first versions of the blocks in which a flipped bit was corrected. */
  readonly corrected: readonly number[];
  /** Possible payloads of system events. */
  readonly systemPayloads: readonly Uint8Array[];
}

/** No packed event is smaller, which bounds the versions that damaged bytes can have held. */
const EVENT_BYTES_MIN = 68;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const OPEN_BRACKET = 0x5b;
const IS_COMPRESSED = 1;

/** `first` is the first version of the segment. */
export function scanEntries(bytes: Uint8Array, first: number): ScannedEntries {
  const runs: PackedRun[] = [];
  const corrected: number[] = [];
  const systemPayloads: Uint8Array[] = [];
  const locate = footerOf(bytes);
  for (let offset = 0, next = first; offset < bytes.length;) {
    const found = nextRun(bytes, offset, next);
    const skipped = { offset, length: (found?.offset ?? bytes.length) - offset };
    systemPayloads.push(...sizedObjects(bytes.subarray(offset, offset + skipped.length)));
    if (found?.run.first !== next) {
      const { offset: at, length } = locate(next) ?? skipped;
      const block = withBitCorrected(bytes.subarray(at, at + length), next);
      const run = block && runAt(block, 0, next);
      if (run) runs.push(run);
      if (run) corrected.push(next);
    }
    if (!found) break;
    runs.push(found.run);
    offset = found.offset + found.run.bytes.length + CHECKSUM_BYTES;
    next = found.run.end;
  }
  return { runs, corrected, systemPayloads };
}

/** In a sealed file, tiles and system payloads lie between the blocks of two bundles. */
function footerOf(bytes: Uint8Array): (version: number) => BlockLocation | undefined {
  const descriptor = describeObject(codec, bytes);
  if (descriptor?.kind !== 'entries') return () => undefined;
  const footer = entriesFooter(codec, { name: '', descriptor });
  const index = attempt(() => footer.parse(bytes.subarray(footer.offset)));
  return (version) => (version < descriptor.end ? index?.run(version) : { offset: 0, length: 0 });
}

function nextRun(bytes: Uint8Array, from: number, next: number) {
  for (let offset = findBlockStart(bytes, from); offset >= 0; offset = findBlockStart(bytes, offset + 1)) {
    const lostMax = Math.min(SEGMENT_LENGTH, Math.floor((offset - from) / EVENT_BYTES_MIN));
    const run = runAt(bytes, offset, next) ?? laterRunAt(bytes, offset, next, next + lostMax);
    if (run) return { offset, run };
  }
  return undefined;
}

/** The offsets at which a block could end: after each of its first 32 events. */
function* possibleEnds(bytes: Uint8Array, offset: number): Generator<readonly [end: number, count: number]> {
  const rest = bytes.subarray(offset);
  const reader = parserOf(rest);
  for (let count = 1; count <= BLOCK_EVENTS; count++) {
    const end = attempt(() => skipEvent(reader, rest));
    if (end === undefined || reader.remaining < CHECKSUM_BYTES) return;
    yield [offset + end, count];
  }
}

function runAt(bytes: Uint8Array, offset: number, first: number): PackedRun | undefined {
  const view = viewOf(bytes);
  let checked = offset;
  let crc = first >>> 0;
  for (const [end, count] of possibleEnds(bytes, offset)) {
    crc = codec.checksum(bytes.subarray(checked, end), crc);
    checked = end;
    if (crc === view.getUint32(end))
      return new PackedRun(codec.hash, bytes.subarray(offset, end), first, first + count);
  }
  return undefined;
}

function laterRunAt(bytes: Uint8Array, offset: number, least: number, most: number): PackedRun | undefined {
  if (most === least) return undefined;
  for (const [end] of possibleEnds(bytes, offset)) {
    const first = versionOf(seedOf(bytes.subarray(offset, end + CHECKSUM_BYTES)), least);
    if (first <= most) return runAt(bytes, offset, first);
  }
  return undefined;
}

/** Everything that looks like u32 length ‖ JSON object. */
function sizedObjects(bytes: Uint8Array): Uint8Array[] {
  const found: Uint8Array[] = [];
  for (let at = bytes.indexOf(OPEN_BRACE, 4); at >= 0; at = bytes.indexOf(OPEN_BRACE, at + 1)) {
    const end = at + viewOf(bytes).getUint32(at - 4);
    if (bytes[end - 1] === CLOSE_BRACE) found.push(bytes.subarray(at, end));
  }
  return found;
}

export interface ScannedPayloads {
  /** The stored size of the block, with its checksum. */
  readonly length: number;
  /** Unverified, and in the order of their versions, which are in one bundle. */
  readonly rows: readonly Omit<StoredPayload, 'version'>[];
}

/** Every block that can be decoded, with its `seedOf`, which is wrong if the block is corrupt. */
export function* scanPayloads(bytes: Uint8Array): Generator<ScannedPayloads & { readonly seed: number }> {
  for (let at = bytes.indexOf(IS_COMPRESSED); at >= 0; at = bytes.indexOf(IS_COMPRESSED, at)) {
    const block = payloadsAt(bytes, at);
    if (block) yield { ...block, seed: seedOf(bytes.subarray(at, at + block.length)) };
    at += block?.length ?? 1;
  }
}

/** Undefined at a footer, at the end of the bytes, and for a block that cannot be decoded. */
export function payloadsAt(bytes: Uint8Array, offset: number): ScannedPayloads | undefined {
  return bytes[offset] === IS_COMPRESSED ? attempt(() => inflateBlock(bytes.subarray(offset))) : undefined;
}

function inflateBlock(bytes: Uint8Array): ScannedPayloads | undefined {
  const options = { info: true, maxOutputLength: PLAIN_BYTES_MAX };
  // Node's types do not describe the result with `info`.
  const { buffer: plain, engine } = inflateRawSync(bytes.subarray(1), options) as unknown as {
    readonly buffer: Uint8Array;
    readonly engine: { readonly bytesWritten: number };
  };
  const length = 1 + engine.bytesWritten + CHECKSUM_BYTES;
  const reader = parserOf(plain);
  // The payloads end where the rest is a JSON array with the names of as many rows.
  for (const places: number[] = []; places.length < TILE_WIDTH;) {
    reader.skip(reader.varint());
    places.push(places.length);
    const names = plain[reader.offset] === OPEN_BRACKET && decodeJson(plain.subarray(reader.offset));
    if (Array.isArray(names) && names.length === places.length)
      return { length, rows: places.map(decodePayloads(plain, places)) };
  }
  return undefined;
}

/** Parsers throw on bytes that are not a block. */
function attempt<Value>(parse: () => Value): Value | undefined {
  try {
    return parse();
  } catch {
    return undefined;
  }
}
