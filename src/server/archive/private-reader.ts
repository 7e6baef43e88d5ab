// Reads and serves the private files of a log. Mirrors and nodes use the same paths.
import { QedError } from '../../core/base/errors.ts';
import { type HeaderReader, type PayloadReader } from '../replay/log-source.ts';
import { corruptFile, type Files } from '../storage/archive-files.ts';
import { prefetchChunks, type Scan } from './chunk-prefetch.ts';
import {
  bundleEnd,
  CHUNK_BYTES,
  chunkPath,
  encodeChunk,
  decodeChunk,
  HEADERS,
  parseChunkPath,
  PAYLOADS,
  type ChunkType,
} from './chunks.ts';

export interface PrivateReaders {
  readonly headers: HeaderReader;
  readonly payloads: PayloadReader;
}

export const NO_PAYLOADS: PayloadReader = {
  items: (from, to) => Promise.resolve(Array.from({ length: to - from }, () => undefined)),
};

/** Nothing is verified here. The payloads of a missing chunk are absent. */
export function openPrivateReaders(files: Files, scan?: Scan): PrivateReaders {
  function readerOf<Item>(
    type: ChunkType<Item>,
    onMissing: (from: number, to: number, path: string) => Promise<readonly Item[]>,
  ) {
    const getInScan = scan && prefetchChunks((first) => files.get(chunkPath(type, first)), scan);
    return {
      async items(from: number, to: number) {
        const path = chunkPath(type, from);
        const file = await (getInScan ? getInScan(from, to) : files.get(path));
        if (!file) return onMissing(from, Math.min(to, bundleEnd(from)), path);
        const items = decodeChunk(type, file.bytes, bundleEnd(from) - from);
        if (!items) throw corruptFile(files, path, 'malformed chunk');
        return items.slice(0, to - from);
      },
      corruptionError: (version: number, reason: string) =>
        corruptFile(files, chunkPath(type, version), reason),
    };
  }
  return {
    headers: readerOf(HEADERS, (from, _to, path) => {
      throw new QedError(
        'header-missing',
        `cannot read the header of version ${from}: ${path} of ${files.name} is missing`,
        {
          hint: 'Use a source that has the private files.',
        },
      );
    }),
    payloads: readerOf(PAYLOADS, NO_PAYLOADS.items),
  };
}

/** The chunk at a path, for a log of this size. Undefined for any other path. */
export async function serveChunk(
  { headers, payloads }: PrivateReaders,
  size: number,
  path: string,
): Promise<Uint8Array | undefined> {
  async function serve<Item>(
    type: ChunkType<Item>,
    read: (from: number, to: number) => Promise<readonly Item[]>,
  ) {
    const from = parseChunkPath(type, path);
    if (from === undefined) return undefined;
    // Retryable, so that a lagging node does not appear to withhold payloads.
    if (from >= size) throw new QedError('header-missing', `this node has not reached version ${from}`);
    return encodeChunk(type, await read(from, Math.min(size, bundleEnd(from))), CHUNK_BYTES);
  }
  return (await serve(HEADERS, headers.items)) ?? serve(PAYLOADS, payloads.items);
}
