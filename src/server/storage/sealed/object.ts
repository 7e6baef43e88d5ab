// Sealed objects: the format of history on a node's disk and in the archive.
//
//   object = block* ‖ footer
//   footer = frame("qed1" ‖ summary ‖ index) ‖ u32 length of that frame
//
// A descriptor repeats the summary and adds hashes, so whoever trusts it can trust the footer.
// Blocks have only checksums: verify their content against the history tree.
import { type ByteReader, ByteWriter, parserOf } from '../../../core/base/bytes.ts';
import { concatAll, encodeUtf8, equalBytes } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { frame, unframe, type Codec } from './codec.ts';
import { DamageError, decoding, type Damage } from './damage.ts';

/** The versions [first, end). */
export interface VersionRange {
  readonly first: number;
  readonly end: number;
}

/** The range is a segment or a part of the tail. */
interface EntriesSummary extends VersionRange {
  readonly kind: 'entries';
  /** The time of the first entry. */
  readonly time: number;
  /** The Merkle tree hash of the entries. */
  readonly root: Uint8Array;
}

/** The range is the smallest that covers the content. It lies within one entries object. */
interface PayloadsSummary extends VersionRange {
  readonly kind: 'payloads';
  /** The time by which all its payloads have expired; 0 for never. */
  readonly deadline: number;
  /** The numbers of payloads, tombstones and withheld versions. */
  readonly count: number;
  readonly erased: number;
  readonly withheld: number;
  /** The latest erasure that a tombstone names; 0 for none. */
  readonly lastErasure: number;
}

type Summary = EntriesSummary | PayloadsSummary;

interface Extent {
  readonly length: number;
  readonly sha256: Uint8Array;
  readonly footerOffset: number;
  readonly footerSha256: Uint8Array;
}

export type EntriesDescriptor = EntriesSummary & Extent;
export type PayloadsDescriptor = PayloadsSummary & Extent;
export type Descriptor = EntriesDescriptor | PayloadsDescriptor;

export interface EncodedObject<Described extends Descriptor = Descriptor> {
  readonly descriptor: Described;
  readonly bytes: Uint8Array;
}

/** Why payloads are absent, other than by expiry. */
export interface Absences {
  /** Tombstones: the version of the erasure, by erased version. */
  readonly erased: ReadonlyMap<number, number>;
  /** The versions whose payloads are required but missing, ascending. */
  readonly missing: readonly number[];
}

/** A file, an object in a store, or bytes in memory. */
export interface ObjectSource<Described extends Descriptor = Descriptor> {
  readonly name: string;
  readonly descriptor: Described;
  /** Reads bytes, or undefined if the object does not exist. An outage reaches the caller as is. */
  readonly read: (offset: number, length: number) => Promise<Uint8Array | undefined>;
}

/** A byte range of an object, and how to decode it. */
export interface Block<Value> extends Damage {
  readonly offset: number;
  readonly length: number;
  /** Decodes the stored bytes. Call it through `decodeBlock`, which reports failures as damage. */
  readonly parse: (bytes: Uint8Array) => Value;
}

/** The default and largest number of versions in a segment. */
export const SEGMENT_LENGTH = 65_536;
const MAGIC = encodeUtf8('qed1');
const KINDS = ['entries', 'payloads'] as const;
const TRAILER_BYTES = 4;

const readDigest = (reader: ByteReader): Uint8Array => new Uint8Array(reader.bytes(DIGEST_BYTES));

function writeSummary(writer: ByteWriter, summary: Summary): ByteWriter {
  writer.u8(KINDS.indexOf(summary.kind)).varint(summary.first).varint(summary.end);
  if (summary.kind === 'entries') return writer.u64(summary.time).bytes(summary.root);
  const { deadline, count, erased, withheld, lastErasure } = summary;
  return writer.u64(deadline).varint(count).varint(erased).varint(withheld).varint(lastErasure);
}

function readSummary(reader: ByteReader): Summary {
  const kind = reader.oneOf(KINDS);
  const first = reader.varint();
  const end = reader.varint();
  if (end <= first || end - first > SEGMENT_LENGTH) reader.fail('invalid range of versions');
  if (kind === 'entries') return { kind, first, end, time: reader.u64(), root: readDigest(reader) };
  const deadline = reader.u64();
  const count = reader.varint();
  const erased = reader.varint();
  return {
    kind,
    first,
    end,
    deadline,
    count,
    erased,
    withheld: reader.varint(),
    lastErasure: reader.varint(),
  };
}

export function writeDescriptor(writer: ByteWriter, descriptor: Descriptor): ByteWriter {
  const { length, sha256, footerOffset, footerSha256 } = descriptor;
  return writeSummary(writer, descriptor)
    .varint(length)
    .bytes(sha256)
    .varint(footerOffset)
    .bytes(footerSha256);
}

export function readDescriptor(reader: ByteReader): Descriptor {
  const summary = readSummary(reader);
  const length = reader.varint();
  const sha256 = readDigest(reader);
  const footerOffset = reader.varint();
  if (footerOffset >= length) reader.fail('the footer is outside the object');
  return { ...summary, length, sha256, footerOffset, footerSha256: readDigest(reader) };
}

function extentOf({ hash }: Codec, bytes: Uint8Array, footerOffset: number): Extent {
  const footerSha256 = new Uint8Array(hash.digest(bytes.subarray(footerOffset)));
  return { length: bytes.length, sha256: new Uint8Array(hash.digest(bytes)), footerOffset, footerSha256 };
}

export function assembleObject<Summarized extends Summary>(
  codec: Codec,
  summary: Summarized,
  blocks: readonly Uint8Array[],
  index: Uint8Array,
): { readonly descriptor: Summarized & Extent; readonly bytes: Uint8Array } {
  const footer = frame(codec, writeSummary(new ByteWriter().bytes(MAGIC), summary).bytes(index).finish(), 0);
  const bytes = concatAll([...blocks, footer, new ByteWriter().u32(footer.length).finish()]);
  const footerOffset = bytes.length - footer.length - TRAILER_BYTES;
  return { descriptor: { ...summary, ...extentOf(codec, bytes, footerOffset) }, bytes };
}

function openFooter(codec: Codec, footer: Uint8Array): ByteReader {
  const reader = parserOf(unframe(codec, footer.subarray(0, -TRAILER_BYTES), 0));
  if (!equalBytes(reader.bytes(MAGIC.length), MAGIC)) reader.fail('unknown format');
  return reader;
}

/** Describes an object that no catalog lists. Undefined unless it ends in a valid footer. */
export function describeObject(codec: Codec, bytes: Uint8Array): Descriptor | undefined {
  try {
    const footerOffset = bytes.length - TRAILER_BYTES - parserOf(bytes.subarray(-TRAILER_BYTES)).u32();
    if (footerOffset < 0) return undefined;
    const summary = readSummary(openFooter(codec, bytes.subarray(footerOffset)));
    return { ...summary, ...extentOf(codec, bytes, footerOffset) };
  } catch {
    return undefined;
  }
}

export function footerBlock<Index>(
  codec: Codec,
  { name, descriptor }: Omit<ObjectSource, 'read'>,
  readIndex: (reader: ByteReader) => Index,
): Block<Index> {
  const { kind, first, end, length, footerOffset: offset } = descriptor;
  function parse(bytes: Uint8Array): Index {
    if (!equalBytes(codec.hash.digest(bytes), descriptor.footerSha256))
      throw new Error('footer hash mismatch');
    // A cached index must not retain the whole object.
    const reader = openFooter(codec, new Uint8Array(bytes));
    const summary = writeSummary(new ByteWriter(), descriptor).finish();
    if (!equalBytes(reader.bytes(summary.length), summary))
      reader.fail('the footer contradicts its descriptor');
    const index = readIndex(reader);
    reader.end();
    return index;
  }
  return { name, kind, first, end, offset, length: length - offset, parse };
}

/** Throws `DamageError` if the bytes are missing, short or corrupt. */
export function decodeBlock<Value>(block: Block<Value>, bytes: Uint8Array | undefined): Value {
  if (bytes?.length !== block.length)
    throw new DamageError(block, bytes ? 'it is truncated' : 'it is missing');
  return decoding(block, () => block.parse(bytes));
}

export async function readBlock<Value>(source: ObjectSource, block: Block<Value>): Promise<Value> {
  return decodeBlock(block, await source.read(block.offset, block.length));
}

/** Reads ascending blocks with one request, including any bytes between them. */
export async function readBlocks<Value>(
  source: ObjectSource,
  blocks: readonly Block<Value>[],
): Promise<Value[]> {
  if (blocks.length === 0) return [];
  const { offset } = blocks[0]!;
  const last = blocks.at(-1)!;
  const bytes = await source.read(offset, last.offset + last.length - offset);
  return blocks.map((block) =>
    decodeBlock(block, bytes?.subarray(block.offset - offset).subarray(0, block.length)),
  );
}

/** Reads a whole object and checks its hash. */
export function readObject<Described extends Descriptor>(
  { hash }: Codec,
  source: ObjectSource<Described>,
): Promise<EncodedObject<Described>> {
  const { name, descriptor } = source;
  function parse(bytes: Uint8Array): EncodedObject<Described> {
    if (!equalBytes(hash.digest(bytes), descriptor.sha256)) throw new Error('hash mismatch');
    return { descriptor, bytes };
  }
  return readBlock(source, { ...descriptor, name, offset: 0, parse });
}

export function memorySource<Described extends Descriptor>(
  name: string,
  { descriptor, bytes }: EncodedObject<Described>,
): ObjectSource<Described> {
  return {
    name,
    descriptor,
    read: (offset, length) => Promise.resolve(bytes.subarray(offset, offset + length)),
  };
}
