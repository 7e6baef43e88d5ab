// Packs consecutive entries and their headers. Each event is:
//
//   flags[1] ‖ shared fields that differ from the previous event's ‖ eventDigest[32] ‖ rest
//   rest = salt[32] ‖ link ‖ (n[1] ‖ (labelDigest[16] ‖ link) × n) × 2
//   link = varint(position) ‖ varint(version - previous), the latter only if position > 0
//
// Bit i of `flags` marks shared field i as present. H(header) is recomputed. Headers are not
// validated here: a header that this form cannot reproduce sets VERBATIM, and `rest` is its length
// and bytes.
import {
  ByteWriter,
  copyWords,
  getU64,
  readU64,
  setU64,
  U64_BYTES,
  viewOf,
  type ByteReader,
  parserOf,
} from '../../base/bytes.ts';
import { concatAll } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type AddMessage, type Hash } from '../../crypto/hash.ts';
import {
  compactLink,
  HEADER_STORED_AT,
  HEADER_TAG,
  HEADER_TENANT_AT,
  HEADER_WRITER_AT,
  LINK_BYTES,
} from '../header.ts';
import { LABEL_DIGEST_BYTES } from '../labels.ts';
import { SALT_BYTES } from '../salt.ts';
import {
  ENTRY_BYTES,
  ENTRY_HEADER_AT,
  ENTRY_HYPER_AT,
  ENTRY_INDEX_AT,
  ENTRY_KIND_AT,
  ENTRY_TIME_AT,
} from '../../trees/history/entry.ts';

export interface JoinedHeaders {
  /** The encoded headers, concatenated. */
  readonly bytes: Uint8Array;
  /** The offset after each header. */
  readonly ends: ArrayLike<number>;
}

export const BLOCK_EVENTS = 32;

// Shared fields. In the entry: hyperDigest, time, indexDigest, kind. In the header: tenantId,
// stored with expiresAt, and the writer, whose first byte is its length.
const FIELD_AT = [
  ENTRY_HYPER_AT,
  ENTRY_TIME_AT,
  ENTRY_INDEX_AT,
  ENTRY_KIND_AT,
  HEADER_TENANT_AT,
  HEADER_STORED_AT,
  HEADER_WRITER_AT,
];
const FIELD_BYTES = [32, 8, 32, 1, 16, 9, 1];
const TIME = 1;
const KIND = 3;
const ENTRY_FIELDS = 4;
const WRITER = 6;
const FIELDS = 7;
const VERBATIM = 1 << FIELDS;

const fieldBytes = (field: number, bytes: Uint8Array, at: number): number =>
  FIELD_BYTES[field]! + (field === WRITER ? (bytes[at] ?? 0) : 0);
const TAG = viewOf(HEADER_TAG);

/** The events [first, end). */
export type EventRun = PlainRun | PackedRun;

/** Events as they were appended. */
export class PlainRun {
  readonly first: number;
  readonly end: number;
  readonly entries: Uint8Array;
  readonly headers: Uint8Array;
  readonly entryView: DataView;
  readonly headerView: DataView;
  readonly #ends: ArrayLike<number>;

  constructor(first: number, entries: Uint8Array, { bytes, ends }: JoinedHeaders) {
    this.first = first;
    this.end = first + ends.length;
    this.entries = entries;
    this.headers = bytes;
    this.entryView = viewOf(entries);
    this.headerView = viewOf(bytes);
    this.#ends = ends;
  }

  headerOffset(version: number): number {
    return version === this.first ? 0 : this.#ends[version - this.first - 1]!;
  }

  headerBytes(from: number, to: number): Uint8Array {
    return this.headers.subarray(this.headerOffset(from), this.headerOffset(to));
  }

  offset(version: number): number {
    return (version - this.first) * ENTRY_BYTES;
  }

  header(version: number): Uint8Array {
    return this.headerBytes(version, version + 1);
  }

  copyEntry(version: number, out: Uint8Array, at: number): void {
    out.set(this.entries.subarray(this.offset(version), this.offset(version + 1)), at);
  }

  eventDigest(version: number): Uint8Array {
    return this.entries.subarray(this.offset(version), this.offset(version) + DIGEST_BYTES);
  }

  time(version: number): number {
    return readU64(this.entries, this.offset(version) + ENTRY_TIME_AT)!;
  }

  kind(version: number): number {
    return this.entries[this.offset(version) + ENTRY_KIND_AT]!;
  }
}

export function plainRunOf(first: number, entries: Uint8Array, headers: readonly Uint8Array[]): PlainRun {
  return new PlainRun(first, entries, joinHeaders(headers));
}

export function joinHeaders(headers: readonly Uint8Array[]): JoinedHeaders {
  let end = 0;
  return { bytes: concatAll(headers), ends: headers.map(({ length }) => (end += length)) };
}

export function packBlock(from: number, to: number, runOf: (version: number) => PlainRun): Uint8Array {
  const writer = new ByteWriter(192 * (to - from));
  // The location of each shared field's current value.
  const sources: (DataView | undefined)[] = [];
  const offsets: number[] = [];
  for (let version = from, run = runOf(from); version < to; version++) {
    if (version === run.end) run = runOf(version);
    const entryAt = run.offset(version);
    const headerAt = run.headerOffset(version);
    const isPacked = isPackable(run, version);
    let flags = isPacked ? 0 : VERBATIM;
    for (let field = 0; field < (isPacked ? FIELDS : ENTRY_FIELDS); field++) {
      const view = field < ENTRY_FIELDS ? run.entryView : run.headerView;
      const at = FIELD_AT[field]! + (field < ENTRY_FIELDS ? entryAt : headerAt);
      const source = sources[field];
      if (source && isSame(source, offsets[field]!, view, at, fieldBytes(field, run.headers, at))) continue;
      flags |= 1 << field;
      sources[field] = view;
      offsets[field] = at;
    }
    writer.u8(flags);
    for (let field = 0; flags > 0 && field < FIELDS; field++)
      if (flags & (1 << field))
        copyField(writer, field, field < ENTRY_FIELDS ? run.entries : run.headers, offsets[field]!);
    writer.words(run.entryView, entryAt, DIGEST_BYTES);
    if (isPacked) packRest(writer, run, version);
    else writer.sized(run.header(version));
  }
  return writer.finish();
}

function copyField(writer: ByteWriter, field: number, bytes: Uint8Array, at: number): void {
  writer.copy(bytes, at, fieldBytes(field, bytes, at));
}

function isSame(a: DataView, aAt: number, b: DataView, bAt: number, length: number): boolean {
  let i = 0;
  for (; i + 4 <= length; i += 4) if (a.getInt32(aAt + i, true) !== b.getInt32(bAt + i, true)) return false;
  for (; i < length; i++) if (a.getUint8(aAt + i) !== b.getUint8(bAt + i)) return false;
  return true;
}

function linksAt(headers: Uint8Array, start: number): number {
  return start + HEADER_WRITER_AT + fieldBytes(WRITER, headers, start + HEADER_WRITER_AT);
}

function isPackable(run: PlainRun, version: number): boolean {
  const { headers, headerView: view } = run;
  const start = run.headerOffset(version);
  const end = run.headerOffset(version + 1);
  let at = linksAt(headers, start) + LINK_BYTES;
  if (at > end || !isPackableLink(view, at - LINK_BYTES, version)) return false;
  for (let list = 0; list < 2; list++) {
    for (let left = headers[at++] ?? 0; left > 0; left--) {
      at += LABEL_DIGEST_BYTES + LINK_BYTES;
      if (at > end || !isPackableLink(view, at - LINK_BYTES, version)) return false;
    }
  }
  return at === end && isSame(TAG, 0, view, start, HEADER_TAG.length);
}

function isPackableLink(view: DataView, at: number, version: number): boolean {
  const position = getU64(view, at);
  return position <= Number.MAX_SAFE_INTEGER && getU64(view, at + 8) <= (position > 0 ? version : 0);
}

function packRest(writer: ByteWriter, run: PlainRun, version: number): void {
  const { headers, headerView: view } = run;
  const start = run.headerOffset(version);
  writer.words(view, start + HEADER_TAG.length, SALT_BYTES);
  let at = compactLink(writer, view, linksAt(headers, start), version);
  for (let list = 0; list < 2; list++) {
    const count = headers[at++]!;
    writer.u8(count);
    for (let i = 0; i < count; i++)
      at = compactLink(writer.words(view, at, LABEL_DIGEST_BYTES), view, at + LABEL_DIGEST_BYTES, version);
  }
}

function unpackLink(reader: ByteReader, out: DataView, at: number, version: number): number {
  const position = reader.varint();
  const previous = position > 0 ? version - reader.varint() : 0;
  if (previous < 0) reader.fail('a link points before version 0');
  setU64(out, at, position);
  setU64(out, at + U64_BYTES, previous);
  return at + LINK_BYTES;
}

/** Returns the offset after a packed link. Unpacking validates it. */
function skipLink(bytes: Uint8Array, start: number): number {
  let at = start;
  if (bytes[at] === 0) return at + 1;
  while (bytes[at++]! >= 128);
  while (bytes[at++]! >= 128);
  return at;
}

/** Consumes one packed event, and returns the offset after it. Throws if the bytes end first. */
export function skipEvent(reader: ByteReader, bytes: Uint8Array): number {
  const flags = reader.u8();
  for (let field = 0; field < FIELDS; field++)
    if (flags & (1 << field)) reader.skip(fieldBytes(field, bytes, reader.offset));
  reader.skip(DIGEST_BYTES);
  reader.skip(flags & VERBATIM ? reader.u32() : SALT_BYTES);
  if (flags & VERBATIM) return reader.offset;
  let at = skipLink(bytes, reader.offset);
  for (let list = 0; list < 2; list++)
    for (let left = bytes[at++] ?? 0; left > 0; left--) at = skipLink(bytes, at + LABEL_DIGEST_BYTES);
  reader.skip(at - reader.offset);
  return at;
}

/**
 * The next offset at which a block of valid events can begin, or -1. A block's first event has all
 * shared fields, and the first two bytes of its time are zero until the year 10889.
 */
export function findBlockStart(bytes: Uint8Array, from: number): number {
  const flags = VERBATIM - 1;
  const timeAt = 1 + FIELD_BYTES[0]!;
  let at = bytes.indexOf(flags, from);
  while (at >= 0 && (bytes[at + timeAt] !== 0 || bytes[at + timeAt + 1] !== 0))
    at = bytes.indexOf(flags, at + 1);
  return at;
}

// For each event, a block's table has the offsets of the shared fields, the offset of the event
// digest, and the size of the header (0 if verbatim).
const DIGEST = FIELDS;
const HEADER_BYTES = FIELDS + 1;
const COLUMNS = FIELDS + 2;

/** Like `copyWords`, for any length. Returns the offset after the copy. */
function copyBytes(source: DataView, from: number, out: DataView, at: number, length: number): number {
  copyWords(source, from, out, at, length & ~3);
  for (let i = length & ~3; i < length; i++) out.setUint8(at + i, source.getUint8(from + i));
  return at + length;
}

/** Scratch space for one entry. */
const ENTRY = new Uint8Array(ENTRY_BYTES);
const ENTRY_VIEW = viewOf(ENTRY);

const SLAB_BYTES = 16 * 1024;
let slab = new DataView(new ArrayBuffer(0));
let slabUsed = 0;

/**
 * Reserves space in the shared buffer, and returns its offset. Headers share a buffer, because
 * allocating one costs as much as unpacking a header.
 */
function allocate(size: number): number {
  if (slabUsed + size > slab.byteLength) {
    slab = new DataView(new ArrayBuffer(Math.max(size, SLAB_BYTES)));
    slabUsed = 0;
  }
  slabUsed += size;
  return slabUsed - size;
}

export function allocateEntry(): Uint8Array {
  const start = allocate(ENTRY_BYTES);
  return new Uint8Array(slab.buffer, start, ENTRY_BYTES);
}

/**
 * The last header that was unpacked. A page reads each header twice: for the digest in its entry,
 * and for itself.
 */
let lastHeader: { readonly run: PackedRun; readonly version: number; readonly bytes: Uint8Array } | undefined;

/** Packed events. Scans a block once, then unpacks single events on demand. */
export class PackedRun {
  readonly first: number;
  readonly end: number;
  readonly #hash: Hash;
  readonly bytes: Uint8Array;
  readonly #view: DataView;
  readonly #table: Uint32Array;

  constructor(hash: Hash, bytes: Uint8Array, first: number, end: number) {
    this.first = first;
    this.end = end;
    this.#hash = hash;
    this.bytes = bytes;
    this.#view = viewOf(bytes);
    const table = (this.#table = new Uint32Array((end - first) * COLUMNS));
    const reader = parserOf(bytes);
    for (let row = 0; row < table.length; row += COLUMNS) {
      const flags = reader.u8();
      for (let field = 0; field < FIELDS; field++) {
        if (flags & (1 << field)) table[row + field] = reader.skip(fieldBytes(field, bytes, reader.offset));
        else if (row > 0) table[row + field] = table[row - COLUMNS + field]!;
      }
      table[row + DIGEST] = reader.skip(DIGEST_BYTES);
      reader.skip(flags & VERBATIM ? reader.u32() : SALT_BYTES);
      if (flags & VERBATIM) continue;
      let size = HEADER_WRITER_AT + fieldBytes(WRITER, bytes, table[row + WRITER]!) + LINK_BYTES;
      let at = skipLink(bytes, reader.offset);
      for (let list = 0; list < 2; list++) {
        const count = bytes[at++] ?? 0;
        size += 1 + count * (LABEL_DIGEST_BYTES + LINK_BYTES);
        for (let i = 0; i < count; i++) at = skipLink(bytes, at + LABEL_DIGEST_BYTES);
      }
      reader.skip(at - reader.offset);
      table[row + HEADER_BYTES] = size;
    }
    reader.end();
  }

  /** The approximate memory use, including the objects. */
  get memoryBytes(): number {
    return this.bytes.length + this.#table.byteLength + 512;
  }

  header(version: number): Uint8Array {
    if (lastHeader?.run !== this || lastHeader.version !== version)
      lastHeader = { run: this, version, bytes: this.#unpackHeader(version) };
    return lastHeader.bytes;
  }

  #unpackHeader(version: number): Uint8Array {
    const view = this.#view;
    const size = this.#cell(version, HEADER_BYTES);
    const reader = parserOf(this.bytes);
    reader.skip(this.#cell(version, DIGEST) + DIGEST_BYTES);
    if (size === 0) return reader.sized();
    const start = allocate(size);
    let at = copyBytes(TAG, 0, slab, start, HEADER_TAG.length);
    at = copyBytes(view, reader.skip(SALT_BYTES), slab, at, SALT_BYTES);
    for (let field = ENTRY_FIELDS; field < FIELDS; field++) at = this.#copyField(version, field, slab, at);
    at = unpackLink(reader, slab, at, version);
    for (let list = 0; list < 2; list++) {
      const count = reader.u8();
      slab.setUint8(at++, count);
      for (let i = 0; i < count; i++) {
        at = copyBytes(view, reader.skip(LABEL_DIGEST_BYTES), slab, at, LABEL_DIGEST_BYTES);
        at = unpackLink(reader, slab, at, version);
      }
    }
    return new Uint8Array(slab.buffer, start, size);
  }

  copyEntry(version: number, out: Uint8Array, at: number): void {
    this.#copyStored(version, ENTRY_VIEW, 0);
    this.#hash.digestTo(this.header(version), ENTRY, ENTRY_HEADER_AT);
    out.set(ENTRY, at);
  }

  /** Copies all entries. `add` must hash into `out`, and supplies their header digests. */
  copyEntries(out: Uint8Array, start: number, add: AddMessage): void {
    const view = viewOf(out);
    for (let version = this.first, at = start; version < this.end; version++, at += ENTRY_BYTES) {
      this.#copyStored(version, view, at);
      const header = this.#unpackHeader(version);
      add(header, 0, header.length, at + ENTRY_HEADER_AT);
    }
  }

  /** Copies an entry without its header digest. */
  #copyStored(version: number, out: DataView, at: number): void {
    copyWords(this.#view, this.#cell(version, DIGEST), out, at, DIGEST_BYTES);
    for (let field = 0; field < ENTRY_FIELDS; field++)
      this.#copyField(version, field, out, at + FIELD_AT[field]!);
  }

  #copyField(version: number, field: number, out: DataView, at: number): number {
    const from = this.#cell(version, field);
    return copyBytes(this.#view, from, out, at, fieldBytes(field, this.bytes, from));
  }

  eventDigest(version: number): Uint8Array {
    const at = this.#cell(version, DIGEST);
    return this.bytes.subarray(at, at + DIGEST_BYTES);
  }

  time(version: number): number {
    return readU64(this.bytes, this.#cell(version, TIME))!;
  }

  kind(version: number): number {
    return this.bytes[this.#cell(version, KIND)]!;
  }

  #cell(version: number, column: number): number {
    return this.#table[(version - this.first) * COLUMNS + column]!;
  }
}
