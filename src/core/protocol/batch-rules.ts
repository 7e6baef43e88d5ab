// The rules for a batch that can be checked from its entries alone.
import { ENTRY_BYTES, ENTRY_HYPER_AT, ENTRY_INDEX_AT, ENTRY_KIND_AT } from '../trees/history/entry.ts';
import { KIND } from './entry-kinds.ts';
import { BATCH_EVENTS_MAX } from './limits.ts';

/**
 * The rule that a batch violates, if any. `entries` are consecutive entries with the same index
 * digest.
 */
export function shapeViolation(entries: Uint8Array): string | undefined {
  if (entries.length === ENTRY_BYTES) return undefined;
  if (entries.length > BATCH_EVENTS_MAX * ENTRY_BYTES) return `has more than ${BATCH_EVENTS_MAX} entries`;
  for (let at = 0; at < entries.length; at += ENTRY_BYTES) {
    if (entries[at + ENTRY_KIND_AT] !== KIND.client) return 'has a system event that is not alone';
    for (let i = ENTRY_HYPER_AT; i < ENTRY_INDEX_AT; i++)
      if (entries[at + i] !== entries[i]) return 'has unequal times or hyper digests';
  }
  return undefined;
}
