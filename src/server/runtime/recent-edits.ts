// Remembers an edited or deleted file for an hour after its repair. A repair can take less than a
// second, and an uptime monitor pages only after minutes of failures.
//
// The hour is running time on the monotonic clock, and the file stores how much of it is left. So
// neither a stop nor the wall clock can shorten the report, and a wrong date cannot prolong it.
import { readFile, rm } from 'node:fs/promises';
import { z } from 'zod';
import { writeFileAtomic } from '../../core/base/atomic-file.ts';
import { logThrottled, type Logger } from '../../core/base/logger.ts';
import { Mutex } from '../../core/base/mutex.ts';
import { repeat } from '../../core/base/sleep.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import { TAMPERINGS, type Damage } from '../storage/sealed/damage.ts';

/** The file in the data directory. It exists only while there is something to report. */
export const EDITS_FILE = 'edits.json';

const REPORT_MS = 3_600_000;
/** A crash prolongs the report by at most this time. */
const SAVE_MS = 10_000;

const recentEdit = z.object({
  name: z.string(),
  tampering: z.enum(TAMPERINGS),
  remainingMs: z.number().max(REPORT_MS),
});

export type RecentEdit = z.output<typeof recentEdit>;

export interface RecentEdits {
  /** Starts the hour again, at a finding and at its repair. Ignores damage that may be decay. */
  readonly note: (damage: Damage) => void;
  /** The last edited file and the last deleted one, while their hour lasts. */
  readonly list: () => RecentEdit[];
  /** Saves the list. Call it before a repair, which removes the other evidence. Never rejects. */
  readonly save: () => Promise<void>;
  /** Keeps the file up to date. */
  readonly start: () => { readonly close: () => Promise<void> };
}

interface RecentEditsOptions {
  /** Default: `performance.now`. */
  readonly monotonic?: (() => number) | undefined;
  readonly logger: Logger;
}

/** Without a path, a restart ends the report. */
export async function openRecentEdits(
  path: string | undefined,
  { monotonic = () => performance.now(), logger }: RecentEditsOptions,
): Promise<RecentEdits> {
  const latest = new Map<RecentEdit['tampering'], { readonly name: string; readonly endsAt: number }>();
  const writing = new Mutex();
  let saved = path === undefined ? [] : await readEdits(path);
  for (const { name, tampering, remainingMs } of saved)
    latest.set(tampering, { name, endsAt: monotonic() + remainingMs });

  function list(): RecentEdit[] {
    return Array.from(latest, ([tampering, { name, endsAt }]) => {
      const remainingMs = Math.min(REPORT_MS, Math.ceil(endsAt - monotonic()));
      return { name, tampering, remainingMs };
    }).filter(({ remainingMs }) => remainingMs > 0);
  }

  async function write(file: string): Promise<void> {
    const edits = list();
    if (edits.length > 0) await writeFileAtomic(file, JSON.stringify(edits));
    else if (saved.length > 0) await rm(file, { force: true });
    saved = edits;
  }

  async function save(): Promise<void> {
    if (path === undefined) return;
    // A full or failed disk must not prevent a repair. The next call tries again.
    await writing
      .run(() => write(path))
      .catch((error: unknown) => logThrottled(logger, 'warn', `cannot save ${path}; retrying`, error));
  }

  return {
    note({ name, tampering }) {
      if (!tampering) return;
      const previous = latest.get(tampering)?.endsAt ?? -Infinity;
      const endsAt = monotonic() + REPORT_MS;
      latest.set(tampering, { name, endsAt });
      // Every read of an edited payload is a finding, and must not cost a write.
      if (endsAt - previous >= SAVE_MS) void save();
    },
    list,
    save,
    start() {
      const stop = repeat(SAVE_MS, save);
      return { close: () => stop().then(save) };
    },
  };
}

/** An unreadable file is no evidence of an edit. */
function readEdits(path: string): Promise<RecentEdit[]> {
  return readFile(path)
    .then((bytes) => z.array(recentEdit).parse(decodeJson(bytes)))
    .catch(() => []);
}
