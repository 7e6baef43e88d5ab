// An in-memory archive with fault injection and read tracking.
import { encodeHex, encodeUtf8 } from '../../src/crypto/encoding.ts';
import { nativeDigest } from '../../src/crypto/hash-node.ts';
import { QedError } from '../../src/base/errors.ts';
import { parseTilePath, tileBytes } from '../../src/trees/history/tlog-tiles.ts';
import { checkPath, type Files, type WritableFiles } from '../../src/storage/archive-files.ts';
import { type SignedLog } from '../fixtures/signed-log.ts';
import { serveChunk } from '../../src/archive/private-reader.ts';
import { readersOf } from '../fixtures/replay-inputs.ts';

export interface MemoryFiles extends WritableFiles {
  readonly content: Map<string, Uint8Array>;
  readonly reads: string[];
}

export interface MemoryFilesOptions {
  readonly content?: Map<string, Uint8Array>;
  /**
   * Called before each write. `lost` writes nothing and `done` writes; both report a failure.
   */
  readonly onPut?: (path: string) => 'lost' | 'done' | undefined | Promise<undefined>;
}

export function memoryFiles({
  content = new Map<string, Uint8Array>(),
  onPut,
}: MemoryFilesOptions = {}): MemoryFiles {
  const reads: string[] = [];
  const tagOf = (path: string): string | undefined => {
    const bytes = content.get(path);
    return bytes && encodeHex(nativeDigest(bytes));
  };
  return {
    name: 'memory',
    content,
    reads,
    async get(path) {
      await Promise.resolve();
      checkPath(path);
      reads.push(path);
      const bytes = content.get(path);
      return bytes && { bytes: bytes.slice(), tag: tagOf(path)! };
    },
    async put(path, bytes, condition) {
      const broken = await onPut?.(path);
      if (broken === 'lost') throw new QedError('store-failed', `the write of ${path} was made to fail`);
      const holds = condition === 'new' ? !content.has(path) : tagOf(path) === condition.tag;
      if (holds) content.set(path, bytes.slice());
      if (broken) throw new QedError('store-failed', `the write of ${path} was made to look as if it failed`);
      return holds;
    },
    async *list(prefix) {
      await Promise.resolve();
      for (const path of [...content.keys()].sort()) if (path.startsWith(prefix)) yield path;
    },
    async remove(path) {
      await Promise.resolve();
      content.delete(path);
    },
    removeTemporary: () => Promise.resolve(0),
    close: () => Promise.resolve(),
  };
}

/** The files of a log that has published its first `batches` batches. */
export function filesOfLog(
  log: SignedLog,
  batches = log.snapshots.length,
  readers = readersOf(() => log),
): Files {
  const { balloon, snapshots, signedSnapshot } = log;
  return {
    name: 'log',
    async get(path) {
      await Promise.resolve();
      const { version } = snapshots[batches - 1]!;
      if (path === 'checkpoint') return { bytes: encodeUtf8(signedSnapshot(version).checkpoint), tag: '' };
      const tile = parseTilePath(path);
      const bytes = tile ? tileBytes(balloon.view, tile) : await serveChunk(readers, balloon.size, path);
      return bytes && { bytes, tag: '' };
    },
    close: () => Promise.resolve(),
  };
}
