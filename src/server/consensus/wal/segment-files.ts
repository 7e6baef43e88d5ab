// Creates, opens, repairs, reads and removes WAL segment files. See segment.ts for the format and
// recover.ts for validation.
import { join } from 'node:path';
import { replaceFile, UNFINISHED, diskError, type Disk, type DiskFile } from '../../storage/disk.ts';
import { LogState } from './log-state.ts';
import {
  checkComplete,
  recoverSegment,
  segmentName,
  segmentNumbers,
  type Recovered,
  type Tail,
} from './recover.ts';
import {
  formatHeader,
  formatMark,
  HEADER_BYTES,
  LOG_ID_BYTES,
  seedOf,
  type SegmentHeader,
} from './segment.ts';

export interface Segment {
  readonly number: number;
  readonly path: string;
  readonly file: DiskFile;
}

/**
 * Opens the existing segments, oldest first, and adds them to `segments`. Returns undefined if
 * there is no log yet.
 */
export async function recoverSegments(
  disk: Disk,
  directory: string,
  segments: Segment[],
): Promise<Recovered | undefined> {
  const names = await disk.list(directory);
  for (const name of names.filter((name) => name.endsWith(`.wal${UNFINISHED}`)))
    await disk.remove(join(directory, name));
  const numbers = segmentNumbers(directory, names);
  let recovered: Recovered | undefined;
  for (const number of numbers) {
    const path = join(directory, segmentName(number));
    const bytes = await disk.read(path);
    recovered = recoverSegment(recovered, path, number, bytes, number === numbers.at(-1));
    segments.push({ number, path, file: await disk.open(path) });
  }
  if (recovered) checkComplete(recovered.state, segments[0]!.path);
  await disk.syncDirectory(directory);
  return recovered;
}

export async function createWal(
  disk: Disk,
  directory: string,
  random: (length: number) => Uint8Array,
  segments: Segment[],
): Promise<Recovered> {
  const nothing = { index: 0, term: 0 };
  const header: SegmentHeader = {
    logId: random(LOG_ID_BYTES),
    number: 1,
    sequence: 1,
    chain: 0,
    base: nothing,
    last: nothing,
    hardState: { term: 0, vote: 0, commit: 0 },
  };
  segments.push(await createSegment(disk, directory, header));
  return { state: new LogState(header), tail: startOf(header), cut: undefined };
}

/**
 * Truncates after the last group and appends a durable mark. A group not proven durable is
 * rewritten: after a failed fsync, the kernel may consider unwritten pages clean.
 */
export async function repairTail({ tail, cut }: Recovered, { file }: Segment): Promise<Tail> {
  if (tail.marked && !cut) return tail;
  await file.truncate(tail.end);
  if (tail.unproven) await file.write(tail.unproven, tail.end - tail.unproven.length);
  await file.write(formatMark(tail), tail.end);
  await file.sync();
  return { ...tail, marked: true, unproven: undefined };
}

/**
 * Creates a segment under a temporary name, and renames it when its header is durable. So an
 * invalid header always means corruption, never a torn write.
 */
export async function createSegment(disk: Disk, directory: string, header: SegmentHeader): Promise<Segment> {
  const path = join(directory, segmentName(header.number));
  const file = await replaceFile(disk, path, formatHeader(header));
  return { number: header.number, path, file };
}

export function startOf({ logId, number, sequence, chain }: SegmentHeader): Tail {
  const seed = seedOf(logId);
  return {
    logId,
    seed,
    segment: number,
    sequence,
    chain,
    end: HEADER_BYTES,
    marked: false,
    unproven: undefined,
  };
}

/**
 * Removes one segment durably before the next, because a crash could otherwise undo some of the
 * removals and leave a gap between the files.
 */
export async function dropSegment(disk: Disk, directory: string, { path, file }: Segment): Promise<void> {
  try {
    await file.close();
    await disk.remove(path);
    await disk.syncDirectory(directory);
  } catch (error) {
    throw diskError(`remove ${path}`, error);
  }
}

export function readBytes(file: DiskFile, path: string, position: number, length: number): Uint8Array {
  try {
    return file.readSync(position, length);
  } catch (error) {
    throw diskError(`read ${path}`, error);
  }
}
