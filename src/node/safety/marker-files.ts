// Marker files in the data directory that keep a node from signing a second history.
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory, writeFileAtomic } from '../../base/atomic-file.ts';
import { QedError } from '../../base/errors.ts';

/**
 * `read-only`: the data was restored from an archive that may lack acknowledged events.
 * `recovering`: `qed recover` has begun to change the data and has not finished.
 */
const MARKERS = ['read-only', 'recovering'] as const;
type Marker = (typeof MARKERS)[number];

export function hasMarker(path: string, marker: Marker): boolean {
  return existsSync(join(path, marker));
}

export function setMarker(path: string, marker: Marker): Promise<void> {
  return writeFileAtomic(join(path, marker), 'Do not remove this file. See docs/guides/recovery.md.\n');
}

export async function clearMarkers(path: string): Promise<void> {
  for (const marker of MARKERS) await rm(join(path, marker), { force: true });
  await syncDirectory(path);
}

export function readOnlyError(operation: string): QedError {
  return new QedError(
    'read-only',
    `cannot ${operation}: the log was restored from an archive that may lack acknowledged events`,
    {
      hint: 'Start a new log, or accept a possible fork (qed recover --accept-data-loss). See docs/guides/recovery.md.',
    },
  );
}
