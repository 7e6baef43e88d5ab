// Confirms the clock of a recovery with that of a bucket. A restored node has no saved time, and
// its entries cannot tell: they may be old, or dated by the same wrong clock. Without a second
// clock, it takes the age of its log for a clock jump, and pauses expiry.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isArchiveFiles } from '../archive/open-archive.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';
import { EXPIRY_GAIN_MS_MAX } from '../runtime/safety/clock-guard.ts';
import { formatTime } from '../runtime/safety/clock-skew.ts';
import { CLOCK_FILE, saveTrustedTime } from '../runtime/safety/guarded-clock.ts';
import { type Files } from '../storage/archive-files.ts';

export interface ClockSources {
  /** The data directory. */
  readonly path: string;
  readonly now: () => number;
  readonly archive?: ObjectStore | undefined;
  readonly from?: Files | undefined;
}

const CONFIRM =
  "Check the clock before you start the node. If the clock is correct, then run qed retention confirm-clock --date YYYY-MM-DD with today's date";

/** Saves a bucket's time as the node's trusted time. Returns warnings if expiry may still pause. */
export async function confirmClock({ path, now, archive, from }: ClockSources): Promise<string[]> {
  const file = join(path, CLOCK_FILE);
  for (const store of [archive, from && isArchiveFiles(from) ? from.store : undefined]) {
    // The steps that need an unreachable bucket report it.
    const theirs = await store?.time?.().catch(() => undefined);
    if (!store || theirs === undefined) continue;
    const ours = now();
    // The earlier time can only pause expiry, whichever clock is wrong.
    await saveTrustedTime(file, Math.min(ours, theirs));
    if (Math.abs(ours - theirs) <= EXPIRY_GAIN_MS_MAX) return [];
    return [
      `this machine's clock shows ${formatTime(ours)}, but that of ${store.name} shows ${formatTime(theirs)}, so expiry and erasure may pause. ${CONFIRM}`,
    ];
  }
  if (existsSync(file)) return [];
  return [
    `no bucket has confirmed the time, so expiry and erasure pause if the log is over a day old. ${CONFIRM}`,
  ];
}
