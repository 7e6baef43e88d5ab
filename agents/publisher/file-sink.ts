// Appends snapshots to a JSON Lines file, recreating it after rotation. After a crash, truncates a
// partial line and skips lines that were written but not yet recorded as delivered.
import { open, type FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory } from '../../src/core/base/atomic-file.ts';
import { parseLine, SNAPSHOT_BYTES_MAX } from '../../src/server/gossip/snapshots.ts';
import { originOf, requireOrigin } from '../runtime/snapshots/signatures.ts';
import { type SnapshotLine } from '../runtime/snapshots/snapshot-index.ts';
import { sinkError, type Sink } from './sink.ts';

/**
 * Longer than any batch, so it includes everything that was written but not recorded before a
 * crash.
 */
const TAIL_BYTES = 4 * 1024 * 1024;
const NEWLINE = 0x0a;
const LINE_START = '{"snapshot":';

export function openFileSink(path: string, origin: string): Sink {
  const name = `file:${path}`;
  /** The lines at the end of the existing file. Only the first batch can repeat any of them. */
  let found: ReadonlySet<string> | undefined;

  async function write(file: FileHandle, entries: readonly SnapshotLine[]): Promise<void> {
    const tail = await readTail(file, found ? 2 * SNAPSHOT_BYTES_MAX : TAIL_BYTES);
    const last = tail.lines.findLast((line) => line.startsWith(LINE_START) && !line.includes('\0'));
    if (last !== undefined) requireOrigin(name, originOf(parseLine(last)), origin);
    const isFirst = !found;
    found ??= new Set(tail.lines);
    const known = found;
    const fresh = entries.filter(({ line }) => !known.has(line));
    // A probe must not discard the lines that the first batch may repeat.
    if (entries.length > 0) found = new Set();
    const bytes = Buffer.from(fresh.map(({ line }) => `${line}\n`).join(''));
    try {
      if (tail.end < tail.size) await file.truncate(tail.end);
      for (let at = 0; at < bytes.length;) at += (await file.write(bytes, at)).bytesWritten;
      await file.datasync();
      if (isFirst || tail.end === 0) await syncDirectory(dirname(path));
    } catch (error) {
      // Removes the incomplete batch. If that fails, too, the next attempt finds the complete
      // lines.
      found = undefined;
      await file.truncate(tail.end).catch(() => undefined);
      throw error;
    }
  }

  async function send(entries: readonly SnapshotLine[]): Promise<void> {
    try {
      // In append mode, so that the lines of another writer are not overwritten.
      const file = await open(path, 'a+', 0o600);
      await write(file, entries).finally(() => file.close());
    } catch (error) {
      throw sinkError(name, error);
    }
  }

  return { name, send, probe: () => send([]), close: () => Promise.resolve() };
}

/** The last complete lines of the file, and the offset where they end. */
async function readTail(
  file: FileHandle,
  length: number,
): Promise<{ lines: readonly string[]; end: number; size: number }> {
  const { size } = await file.stat();
  const from = Math.max(0, size - length);
  const bytes = Buffer.alloc(size - from);
  await file.read(bytes, 0, bytes.length, from);
  const end = bytes.lastIndexOf(NEWLINE) + 1;
  // A power failure can leave zeros. Any other text is not the sink's to truncate.
  const [partial = ''] = bytes.toString('latin1', end, end + LINE_START.length).split('\0');
  if (!LINE_START.startsWith(partial)) throw new Error('the file ends with text that is not a snapshot');
  const lines = bytes.subarray(0, end).toString().split('\n');
  return { lines: from === 0 ? lines : lines.slice(1), end: from + end, size };
}
