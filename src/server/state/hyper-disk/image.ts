// An on-disk image of the hyper tree, which avoids a full rebuild at startup. It is written in the
// background while the tree grows, and atomically replaces the previous image.
//
//   file    "qed hyper image 5\n" piece…      the first piece is the head, in JSON
//   piece   u32 length ‖ u32 CRC-32 of the bytes ‖ bytes
//
// The image is a raw memory dump, so a machine of different endianness rebuilds the tree instead.
import { closeSync, existsSync, fstatSync, openSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { endianness } from 'node:os';
import { crc32 } from 'node:zlib';
import { z } from 'zod';
import { renameDurably, writeAll } from '../../../core/base/atomic-file.ts';
import { decodeHex, decodeJson, decodeUtf8, encodeHex, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { QedError } from '../../../core/base/errors.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { bytesOf, type ReadInPiece } from '../../../core/trees/hyper/slab.ts';
import { type HyperTree, type TreeHeader } from '../../../core/trees/hyper/tree.ts';
import { type FileCounts } from './leaf-files.ts';
import { TimeBudget } from './time-budget.ts';
import { readFully } from './leaf-io.ts';

const MAGIC = 'qed hyper image 5\n';
const FRAME_BYTES = 8;
/** A write grows beyond this size while the time budget and its buffer last. */
const GROUP_BYTES = 8 * 1024 * 1024;
const PIECE_BYTES_MAX = 1024 * 1024;

const count = z.int().min(0);
const records = z.strictObject({ count, free: z.int().min(-1), freeCount: count });
const headFile = z.strictObject({
  order: z.string(),
  version: count,
  size: count,
  filed: count,
  digest: z.string(),
  root: z.int(),
  counts: z.strictObject({ nodes: records, cells: records }),
  files: z.array(z.tuple([count, count])),
});

export interface ImageHeader extends TreeHeader {
  readonly files: FileCounts;
}

/** A point-in-time copy of the tree. */
type Copy = ReturnType<HyperTree['copy']>;

export interface ImageToWrite extends Copy {
  readonly path: string;
  readonly files: FileCounts;
  /** Makes the tree's entries durable. An image must never be ahead of the store. */
  readonly persist: () => Promise<void>;
}

export async function writeImage({ path, head, pieces, files, persist }: ImageToWrite): Promise<void> {
  const next = `${path}.next`;
  const file = await open(next, 'w', 0o600);
  try {
    const text = JSON.stringify({ ...head, digest: encodeHex(head.digest), order: endianness(), files });
    // A large buffer starts a major collection, which a small tree need not pay for.
    const imageWrite = Math.min(memoryBudget().imageWrite, PIECE_BYTES_MAX + 256 * head.size);
    // Reuse one buffer: a new one for each write would stay resident until the next major
    // collection.
    const group = Buffer.allocUnsafeSlow(imageWrite + PIECE_BYTES_MAX);
    let end = appendPiece(group, group.write(MAGIC), encodeUtf8(text));
    // Use a large budget: copy-on-write memory grows until the image is complete.
    const budget = new TimeBudget(5);
    for (const piece of pieces) {
      end = appendPiece(group, end, bytesOf(piece));
      if (end < imageWrite && (end < GROUP_BYTES || !budget.end())) continue;
      await writeAll(file, group.subarray(0, end));
      end = 0;
      budget.begin();
    }
    await writeAll(file, group.subarray(0, end));
    await file.datasync();
  } catch (error) {
    // Free the space in case the disk is full.
    await rm(next, { force: true });
    throw error;
  } finally {
    await file.close();
  }
  await persist();
  await renameDurably(next, path);
}

/** Returns the offset after the piece. */
function appendPiece(group: Buffer, at: number, bytes: Uint8Array): number {
  group.writeUInt32BE(bytes.length, at);
  group.writeUInt32BE(crc32(bytes), at + 4);
  group.set(bytes, at + FRAME_BYTES);
  return at + FRAME_BYTES + bytes.length;
}

/** An open image. Read it either with `readPiece` or with `index`. */
export interface Image {
  readonly head: ImageHeader;
  /** Fills the next piece. */
  readonly readPiece: (piece: Int32Array) => void;
  /** Verifies the checksums of all pieces, so that any part of them can then be read. */
  readonly index: () => ReadInPiece;
  readonly close: () => void;
}

/** Returns undefined if the image is missing or has a different format version or endianness. */
export function openImage(path: string): Image | undefined {
  if (!existsSync(path)) return undefined;
  const file = openSync(path, 'r');
  let position = 0;
  function fill(bytes: Uint8Array): void {
    if (!readFully(file, position, bytes)) throw corrupt('unexpected end of file');
    position += bytes.length;
  }
  /** `allocate` returns the destination buffer for a piece of the given length. */
  function readPiece(allocate: (length: number) => Uint8Array): Uint8Array {
    const at = position;
    const frame = new DataView(new ArrayBuffer(FRAME_BYTES));
    fill(new Uint8Array(frame.buffer));
    const length = frame.getUint32(0);
    const bytes = allocate(length);
    if (bytes.length !== length) throw corrupt(`the piece at byte ${at} claims ${length} bytes`);
    fill(bytes);
    if (crc32(bytes) !== frame.getUint32(4))
      throw corrupt(`the checksum of the piece at byte ${at} is wrong`);
    return bytes;
  }
  function index(): ReadInPiece {
    const buffer = new Uint8Array(PIECE_BYTES_MAX);
    const pieces: { readonly start: number; readonly bytes: number }[] = [];
    for (const { size } = fstatSync(file); position < size;) {
      const start = position + FRAME_BYTES;
      pieces.push({ start, bytes: readPiece((length) => buffer.subarray(0, length)).length });
    }
    return (piece, at, to) => {
      const { start = 0, bytes = 0 } = pieces[piece] ?? {};
      if (at < 0 || 4 * (at + to.length) > bytes || !readFully(file, start + 4 * at, bytesOf(to)))
        throw corrupt('a record does not exist');
    };
  }
  const close = () => closeSync(file);
  let image: Image | undefined;
  try {
    const title = new Uint8Array(MAGIC.length);
    fill(title);
    const text = decodeUtf8(title) ?? '';
    if (!/^qed hyper image \d\n$/.test(text)) throw corrupt('unrecognised file format');
    if (text !== MAGIC) return undefined;
    const head = readHead(readPiece((length) => new Uint8Array(Math.min(length, PIECE_BYTES_MAX))));
    if (head.order === endianness())
      image = { head, readPiece: (piece) => void readPiece(() => bytesOf(piece)), index, close };
    return image;
  } finally {
    if (!image) close();
  }
}

/** Calls `take` with the header of an image, unless `openImage` finds none. */
export function readImage<T>(path: string, take: (head: ImageHeader) => T): T | undefined {
  const image = openImage(path);
  image?.close();
  return image && take(image.head);
}

function readHead(bytes: Uint8Array): ImageHeader & { readonly order: string } {
  const head = headFile.safeParse(decodeJson(bytes));
  const digest = head.data && decodeHex(head.data.digest, DIGEST_BYTES);
  if (!head.data || !digest) throw corrupt('invalid header');
  return { ...head.data, digest };
}

function corrupt(why: string): QedError {
  return new QedError('store-corrupt', `the image of the hyper tree is corrupt: ${why}`);
}
