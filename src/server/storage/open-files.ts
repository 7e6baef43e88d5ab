// How many segment files a thread may keep open for reading.
import { readFileSync } from 'node:fs';

/** A log has about two files for every 65,536 events, so the maximum covers 64 million. */
const FILES_MIN = 64;
const FILES_MAX = 2048;
/** Up to three threads keep files open. Connections and LevelDB need the other descriptors. */
const SHARE = 1 / 16;

/** `limits` is the text of /proc/self/limits. Without it, the limit is assumed to be low. */
export function openFilesMax(limits: string): number {
  const limit = Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? 0);
  return Math.min(FILES_MAX, Math.max(FILES_MIN, Math.floor(limit * SHARE)));
}

function readLimits(): string {
  try {
    return readFileSync('/proc/self/limits', 'latin1');
  } catch {
    return '';
  }
}

/** Node raises the soft limit to the hard one before it runs any code. */
export const OPEN_FILES_MAX = openFilesMax(readLimits());
