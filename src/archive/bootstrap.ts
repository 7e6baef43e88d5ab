// Reads entries from an archive so that a new node or auditor need not fetch them from the cluster.
// Callers verify them against a signed root, so nothing is hashed here.
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { ENTRY_BYTES } from '../trees/history/entry.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { formatTilePath, type TileName } from '../trees/history/tlog-tiles.ts';
import { corruptFile, missingFile, type Files } from '../storage/archive-files.ts';
import { createConcurrencyLimiter } from '../base/concurrency-limit.ts';
import { readTile, widthAt, unpackBundle } from '../replay/tile-reader.ts';
import { type ArchivedEntries } from '../replay/log-source.ts';
import { CHECKPOINT, readNote } from './signed-notes.ts';

/** Maximum concurrent reads. High, because the caller is busy between reads. */
const CONCURRENCY = 64;

/** After `onFailure`, the archive is disabled and the caller falls back to the log. */
export function createBootstrap(
  files: Files,
  log: Verifier,
  onFailure: (error: unknown) => void,
): ArchivedEntries {
  let size: Promise<number> | undefined;

  async function readSize(): Promise<number> {
    const note = await readNote(files, CHECKPOINT);
    if (note === undefined) return 0;
    return openCheckpoint(note, log, nativeVerify).size;
  }

  function distrust(error: unknown): void {
    size = Promise.resolve(0);
    onFailure(error);
  }

  async function read(from: number, to: number): Promise<Uint8Array | undefined> {
    const archived = await (size ??= readSize());
    if (to > archived) return undefined;
    const first = Math.floor(from / TILE_WIDTH);
    const end = Math.ceil(to / TILE_WIDTH);
    const entries = new Uint8Array((end - first) * TILE_WIDTH * ENTRY_BYTES);
    const limiter = createConcurrencyLimiter(CONCURRENCY);
    for (let index = first; index < end; index++) {
      const at = (index - first) * TILE_WIDTH * ENTRY_BYTES;
      const name: TileName = { level: 'entries', index, width: widthAt(archived, 0, index) };
      await limiter.run(() => readBundle(files, name, entries.subarray(at)));
    }
    await limiter.end();
    const skipped = from - first * TILE_WIDTH;
    return entries.subarray(skipped * ENTRY_BYTES, (skipped + to - from) * ENTRY_BYTES);
  }

  return {
    async read(from, to) {
      try {
        return await read(from, to);
      } catch (error) {
        distrust(error);
        return undefined;
      }
    },
    distrust,
  };
}

async function readBundle(files: Files, name: TileName, to: Uint8Array): Promise<void> {
  const bytes = await readTile({ files }, name);
  if (bytes === undefined) throw missingFile(files, formatTilePath(name));
  const entries = unpackBundle(bytes, name.width);
  if (!entries) throw corruptFile(files, formatTilePath(name), `expected ${name.width} qed entries`);
  to.set(entries);
}
