// The format of a signature file: which blocks of one sealed payloads file may have some text.
// Each 4-gram of needle characters is hashed to a row, and a row has one bit for each block. A
// search therefore reads a few rows, and decompresses only the blocks that have all their bits.
//
//   file = frame(u32 blocks) ‖ frame(start*) ‖ frame(row*)*
//   start = u16: the first version of a block, minus that of the file
//
// The hash of the payloads file seeds the checksums, so no other file's signatures can pass.
import { ByteWriter, viewOf } from '../../base/bytes.ts';
import { concatAll, encodeUtf8 } from '../../crypto/encoding.ts';
import { isDoubtful, NEEDLE } from '../../search/sieve.ts';
import { CHECKSUM_BYTES, frame, isIntact, type BlockCodec } from '../sealed/codec.ts';
import { type PayloadsDescriptor } from '../sealed/object.ts';
import { type RowFilter } from '../segments/types.ts';
import { type Decode } from './row-filter.ts';

/** Change it with the layout, the needle characters or `isDoubtful`. Files are then built again. */
const FORMAT = 1;
const GRAM_ROWS = 4096;
/** Marks the blocks that pass every sieve. */
const DOUBTFUL_ROW = GRAM_ROWS;
/** A stripe is one byte of each row, which covers eight blocks. */
export const STRIPE_BYTES = GRAM_ROWS + 1;
export const STRIPE_BLOCKS = 8;
const HEADER_BYTES = 4 + CHECKSUM_BYTES;
/** Narrow rows share a frame, so that checksums do not outweigh them. */
const FRAME_BYTES_MIN = 256;
/** Further 4-grams exclude hardly any block. */
const NEEDLE_ROWS_MAX = 8;
/** Beyond this many frames, one read of the whole file is cheaper. */
const READS_MAX = 48;

/** The lower case of each needle character, and 0 for other bytes. */
const FOLDED = Uint8Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte).toLowerCase();
  return NEEDLE.test(character) ? character.charCodeAt(0) : 0;
});

const rowOf = (gram: number): number => Math.imul(gram, 0x9e3779b1) >>> 20;

/** Sets the bits of a block in its stripe. An unreadable block gets all, so searches report it. */
export function markBlock(stripe: Uint8Array, slot: number, plain: Uint8Array | undefined, decode: Decode) {
  const mask = 1 << slot;
  if (!plain) {
    for (let row = 0; row < STRIPE_BYTES; row++) stripe[row]! |= mask;
    return;
  }
  for (let i = 0, gram = 0, run = 0; i < plain.length; i++) {
    const folded = FOLDED[plain[i]!]!;
    gram = (gram << 8) | folded;
    run = folded === 0 ? 0 : run + 1;
    if (run >= 4) stripe[rowOf(gram)]! |= mask;
  }
  if (isDoubtful(decode(plain))) stripe[DOUBTFUL_ROW]! |= mask;
}

/** Rows that every block with this text has. None if it has no 4-gram. */
function rowsOf(text: string): number[] {
  const rows = new Set<number>();
  let [gram, run] = [0, 0];
  for (const byte of encodeUtf8(text)) {
    gram = (gram << 8) | FOLDED[byte]!;
    run = FOLDED[byte] === 0 ? 0 : run + 1;
    if (run >= 4) rows.add(rowOf(gram));
  }
  // The end of an identifier tends to be its rarest part.
  return [...rows].slice(-NEEDLE_ROWS_MAX);
}

function layoutOf(blocks: number) {
  const width = Math.ceil(blocks / STRIPE_BLOCKS);
  const frameRows = Math.ceil(FRAME_BYTES_MIN / width);
  const firsts = { offset: HEADER_BYTES, length: 2 * blocks + CHECKSUM_BYTES };
  const frameAt = (index: number) => ({
    offset: firsts.offset + firsts.length + index * (frameRows * width + CHECKSUM_BYTES),
    length: Math.min(frameRows, STRIPE_BYTES - index * frameRows) * width + CHECKSUM_BYTES,
  });
  return { width, frameRows, frames: Math.ceil(STRIPE_BYTES / frameRows), firsts, frameAt };
}

const seedOf = ({ sha256 }: PayloadsDescriptor, offset: number): number =>
  (viewOf(sha256).getUint32(0) + FORMAT) ^ offset;

/** `firsts` has the first version of each block, and `stripes` their concatenated stripes. */
export async function encodeSignatures(
  codec: BlockCodec,
  file: PayloadsDescriptor,
  firsts: readonly number[],
  stripes: Uint8Array,
): Promise<Uint8Array> {
  const { width, frameRows, frames, frameAt } = layoutOf(firsts.length);
  const offsets = new Uint8Array(2 * firsts.length);
  const view = viewOf(offsets);
  for (const [i, first] of firsts.entries()) view.setUint16(2 * i, first - file.first);
  const parts = [
    frame(codec, new ByteWriter().u32(firsts.length).finish(), seedOf(file, 0)),
    frame(codec, offsets, seedOf(file, HEADER_BYTES)),
  ];
  for (let index = 0; index < frames; index++) {
    const { offset, length } = frameAt(index);
    const body = new Uint8Array(length - CHECKSUM_BYTES);
    for (let at = 0, row = index * frameRows; at < body.length; row++)
      for (let stripe = 0; stripe < width; stripe++) body[at++] = stripes[stripe * STRIPE_BYTES + row]!;
    parts.push(frame(codec, body, seedOf(file, offset)));
    if (index % 64 === 0) await codec.pause();
  }
  return concatAll(parts);
}

type Read = (offset: number, length: number) => Promise<Uint8Array | undefined>;

/** The first versions of the blocks that may pass. Undefined if the file is missing or damaged. */
export async function candidateBlocks(
  codec: BlockCodec,
  file: PayloadsDescriptor,
  read: Read,
  { sieve, owner }: RowFilter,
): Promise<number[] | undefined> {
  let whole: Uint8Array | undefined;
  async function bodyAt({ offset, length }: { offset: number; length: number }) {
    const bytes = whole?.subarray(offset, offset + length) ?? (await read(offset, length));
    const isValid = bytes?.length === length && isIntact(codec, bytes, seedOf(file, offset));
    return isValid ? bytes.subarray(0, -CHECKSUM_BYTES) : undefined;
  }

  const header = await bodyAt({ offset: 0, length: HEADER_BYTES });
  if (!header) return undefined;
  const blocks = viewOf(header).getUint32(0);
  const { width, frameRows, frames, firsts, frameAt } = layoutOf(blocks);
  const clauses = sieve.map((needles) => needles.map(rowsOf));
  const names = [owner?.tenant, owner?.label].flatMap((name) => rowsOf(name ?? ''));
  const frameOf = (row: number) => Math.floor(row / frameRows);
  const indexes = [...new Set([DOUBTFUL_ROW, ...names, ...clauses.flat(2)].map(frameOf))];
  if (indexes.length > READS_MAX) {
    const last = frameAt(frames - 1);
    whole = (await read(0, last.offset + last.length)) ?? new Uint8Array(0);
  }
  const [offsets, ...bodies] = await Promise.all([firsts, ...indexes.map(frameAt)].map(bodyAt));
  if (!offsets || bodies.includes(undefined)) return undefined;

  const byIndex = new Map(indexes.map((index, i) => [index, bodies[i]!]));
  const bitsOf = (row: number) => byIndex.get(frameOf(row))!.subarray((row % frameRows) * width);
  const hasAll = (rows: readonly number[]) => every(width, rows.map(bitsOf));
  const hasNeedles = every(
    width,
    clauses.map((needles) => some(width, needles.map(hasAll))),
  );
  const passes = every(width, [some(width, [hasNeedles, bitsOf(DOUBTFUL_ROW)]), hasAll(names)]);
  const [view, found] = [viewOf(offsets), [] as number[]];
  for (let i = 0; i < blocks; i++)
    if (passes[i >> 3]! & (1 << (i & 7))) found.push(file.first + view.getUint16(2 * i));
  return found;
}

function every(width: number, rows: readonly Uint8Array[]): Uint8Array {
  const bits = new Uint8Array(width).fill(0xff);
  for (const row of rows) for (let i = 0; i < width; i++) bits[i]! &= row[i]!;
  return bits;
}

function some(width: number, rows: readonly Uint8Array[]): Uint8Array {
  const bits = new Uint8Array(width);
  for (const row of rows) for (let i = 0; i < width; i++) bits[i]! |= row[i]!;
  return bits;
}
