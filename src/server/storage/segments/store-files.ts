// Segment files as rows of a Store. With a store in memory, they work in a browser, and crash and
// reopen together with it. Nothing is compressed.
//
//   'F' 0 name → u64 size
//   'F' 1 name u64 chunk → bytes
import { concat, concatAll, decodeUtf8, encodeU64, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { uncompressedCodec } from '../sealed/codec.ts';
import { type Store, del, put, putNumber, readNumber } from '../store.ts';
import { EMPTY, readerOf } from './layout.ts';
import { type SegmentFiles } from './types.ts';

const SIZES = Uint8Array.of(0x46, 0);
const CHUNKS = Uint8Array.of(0x46, 1);
const CHUNK_BYTES = 8192;

const sizeKey = (name: string): Uint8Array => concat(SIZES, encodeUtf8(name));
const chunkKey = (name: string, at: number): Uint8Array =>
  concat(CHUNKS, encodeUtf8(name), encodeU64(at / CHUNK_BYTES));

export function storeFiles(store: Store): SegmentFiles {
  const sizeOf = (name: string): number => readNumber(store, sizeKey(name)) ?? 0;

  function readSync(name: string, position: number, length: number): Uint8Array {
    const skipped = position % CHUNK_BYTES;
    const chunks: Uint8Array[] = [];
    for (let at = position - skipped; at < position + length; at += CHUNK_BYTES)
      chunks.push(store.get(chunkKey(name, at)) ?? EMPTY);
    return concatAll(chunks).slice(skipped, skipped + length);
  }

  /** An empty file ceases to exist. */
  async function replaceTail(name: string, position: number, bytes = EMPTY): Promise<void> {
    const start = position - (position % CHUNK_BYTES);
    const tail = concat(readSync(name, start, position - start), bytes);
    const size = position + bytes.length;
    const end = Math.max(size, sizeOf(name));
    const writes = [size > 0 ? putNumber(sizeKey(name), size) : del(sizeKey(name))];
    for (let at = start; at < end; at += CHUNK_BYTES) {
      const key = chunkKey(name, at);
      writes.push(at < size ? put(key, tail.subarray(at - start, at - start + CHUNK_BYTES)) : del(key));
    }
    await store.write(writes, { durable: false });
  }

  return {
    ...uncompressedCodec,
    async list() {
      const sizes = new Map<string, number>();
      for await (const [key, size] of store.range({ from: SIZES, to: CHUNKS }))
        sizes.set(decodeUtf8(key.subarray(SIZES.length)) ?? '', readerOf(size).u64());
      return sizes;
    },
    exists: (name) => sizeOf(name) > 0,
    readSync,
    read: (...range) => Promise.resolve(readSync(...range)),
    readShared: (...range) => Promise.resolve(readSync(...range)),
    write(name, position, bytes) {
      const end = position + bytes.length;
      return replaceTail(name, position, concat(bytes, readSync(name, end, Math.max(0, sizeOf(name) - end))));
    },
    truncate: replaceTail,
    async remove(name) {
      await store.erase([[chunkKey(name, 0), concat(CHUNKS, encodeUtf8(name), Uint8Array.of(0xff))]]);
      await replaceTail(name, 0);
    },
    close: () => undefined,
  };
}
