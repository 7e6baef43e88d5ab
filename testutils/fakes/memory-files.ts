// The files that a node would serve for an in-memory log.
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { parseTilePath, tileBytes } from '../../src/core/trees/history/tlog-tiles.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { type SignedLog } from '../fixtures/signed-log.ts';
import { serveChunk } from '../../src/server/archive/private-reader.ts';
import { readersOf } from '../fixtures/replay-inputs.ts';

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
      if (path === 'checkpoint') return { bytes: encodeUtf8(signedSnapshot(version).checkpoint) };
      const tile = parseTilePath(path);
      const bytes = tile ? tileBytes(balloon.view, tile) : await serveChunk(readers, balloon.size, path);
      return bytes && { bytes };
    },
    close: () => Promise.resolve(),
  };
}
