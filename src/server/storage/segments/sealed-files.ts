// The index of sealed files. The row of a segment is flag(local) ‖ (name ‖ descriptor)*, starting
// with its entries. Everything else about a file is in its footer.
import { ByteWriter } from '../../../core/base/bytes.ts';
import { assert } from '../../../core/base/errors.ts';
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import {
  readDescriptor,
  SEGMENT_LENGTH,
  writeDescriptor,
  type Descriptor,
  type ObjectSource,
} from '../sealed/object.ts';
import { type Store, type Write, del, put, putNumber, readNumber } from '../store.ts';
import { EMPTY, fileName, keyOf, rangeOf, readerOf, ROW } from './layout.ts';
import { type IndexChange } from './rewrites.ts';
import { type SealedSegment, type SegmentFiles } from './types.ts';

export function filesOf({ isLocal, entries, payloads }: SealedSegment): ObjectSource[] {
  return isLocal ? [entries, ...payloads] : [];
}

export function bytesOf(segments: readonly SealedSegment[]): number {
  return segments.flatMap(filesOf).reduce((sum, { descriptor }) => sum + descriptor.length, 0);
}

export function checkSegmentLength(length: number): number {
  assert(isSegmentLength(length), `a segment length of ${length}`);
  return length;
}

export function isSegmentLength(length: number): boolean {
  return length >= TILE_WIDTH && Number.isInteger(length) && SEGMENT_LENGTH % length === 0;
}

export class SealedFiles {
  readonly #files: SegmentFiles;
  #segments: readonly SealedSegment[] = [];
  #nextId = 0;
  segmentLength = SEGMENT_LENGTH;
  evictedEnd = 0;

  constructor(files: SegmentFiles) {
    this.#files = files;
  }

  /** `segmentLength` applies only to a new log. */
  async load(store: Store, segmentLength = SEGMENT_LENGTH): Promise<void> {
    this.segmentLength = checkSegmentLength(readNumber(store, keyOf(ROW.segmentLength)) ?? segmentLength);
    this.#nextId = readNumber(store, keyOf(ROW.nextSealedFile)) ?? 0;
    const segments: SealedSegment[] = [];
    this.#segments = segments;
    for await (const [, row] of store.range(rangeOf(ROW.sealed))) segments.push(this.#decode(row, store));
    this.#findEvictedEnd();
  }

  get end(): number {
    return this.#segments.length * this.segmentLength;
  }

  /** The first version of the segment. */
  firstOf(version: number): number {
    return version - (version % this.segmentLength);
  }

  /** Returns the same array until a segment changes, so callers can cache what they derive. */
  all(): readonly SealedSegment[] {
    return this.#segments;
  }

  at(version: number): SealedSegment | undefined {
    return this.#segments[Math.floor(version / this.segmentLength)];
  }

  isEvicted(version: number): boolean {
    return this.at(version)?.isLocal === false;
  }

  /** Names are never reused, so caches need no invalidation. */
  newFile<Described extends Descriptor>(descriptor: Described): ObjectSource<Described> {
    return this.#source(fileName(descriptor.first, `-${this.#nextId++}.${descriptor.kind}`), descriptor);
  }

  /** Replaces or appends segments. */
  plan(segments: readonly SealedSegment[]): IndexChange {
    const length = segments[0]!.end - segments[0]!.first;
    const kept = new Set(segments.flatMap(filesOf));
    const before = segments.flatMap(({ first }) => this.at(first) ?? []).flatMap(filesOf);
    return {
      rows: [
        putNumber(keyOf(ROW.segmentLength), length),
        putNumber(keyOf(ROW.nextSealedFile), this.#nextId),
        ...segments.map((segment) => put(keyOf(ROW.sealed, segment.first), encode(segment))),
        ...segments.flatMap((segment) => this.#planGaps(segment)),
      ],
      named: Array.from(kept, ({ name }) => name),
      obsolete: before.filter((file) => !kept.has(file)).map(({ name }) => name),
      commit: () => {
        this.segmentLength = length;
        const changed = [...this.#segments];
        for (const segment of segments) changed[segment.first / length] = segment;
        this.#segments = changed;
        this.#findEvictedEnd();
      },
    };
  }

  #planGaps({ first, lost }: SealedSegment): Write[] {
    if (lost.length === 0) return this.at(first)?.lost.length ? [del(keyOf(ROW.lost, first))] : [];
    const row = lost.reduce((out, gap) => out.varint(gap.first).varint(gap.end), new ByteWriter());
    return [put(keyOf(ROW.lost, first), row.finish())];
  }

  #findEvictedEnd(): void {
    this.evictedEnd = this.#segments.findLast(({ isLocal }) => !isLocal)?.end ?? 0;
  }

  #source<Described extends Descriptor>(name: string, descriptor: Described): ObjectSource<Described> {
    return { name, descriptor, read: (offset, length) => this.#files.read(name, offset, length) };
  }

  #decode(bytes: Uint8Array, store: Store): SealedSegment {
    const row = readerOf(bytes);
    const isLocal = row.flag();
    const [head, ...rest] = row.repeat(() => ({
      name: decodeUtf8(row.sized()) ?? '',
      descriptor: readDescriptor(row),
    }));
    if (head?.descriptor.kind !== 'entries' || head.descriptor.first !== this.end)
      return row.fail(`the segment at version ${this.end} is missing`);
    const payloads = rest.map(({ name, descriptor }) =>
      descriptor.kind === 'payloads' ? this.#source(name, descriptor) : row.fail(`unexpected file ${name}`),
    );
    const { first, end } = head.descriptor;
    const gaps = readerOf(store.get(keyOf(ROW.lost, first)) ?? EMPTY);
    const lost = gaps.repeat(() => ({ first: gaps.varint(), end: gaps.varint() }));
    return { first, end, isLocal, entries: this.#source(head.name, head.descriptor), payloads, lost };
  }
}

function encode({ isLocal, entries, payloads }: SealedSegment): Uint8Array {
  const row = new ByteWriter().flag(isLocal);
  for (const { name, descriptor } of [entries, ...payloads])
    writeDescriptor(row.sized(encodeUtf8(name)), descriptor);
  return row.finish();
}
