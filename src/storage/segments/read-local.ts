// Apply and start-up must neither wait for the archive nor fail on a damaged block.
import { DamageError } from '../sealed/damage.ts';
import { type EntrySegments } from './types.ts';

/** Undefined if the version is evicted, or `read` meets a damaged block. */
export function readLocal<Value>(
  entries: Pick<EntrySegments, 'isEvicted'>,
  version: number,
  read: () => Value,
): Value | undefined {
  try {
    return entries.isEvicted(version) ? undefined : read();
  } catch (error) {
    if (error instanceof DamageError) return undefined;
    throw error;
  }
}
