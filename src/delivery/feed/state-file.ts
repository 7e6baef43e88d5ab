// The positions of a list's feeds. Like a cursor, the file also has the log's vkey and a verified
// head. It is always replaced as a whole, so a removed feed leaves nothing in it.
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { writeFileAtomic } from '../../core/base/atomic-file.ts';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { Mutex } from '../../core/base/mutex.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { type HeadStore } from '../../core/verify/live/verified-head.ts';
import { cutOf, liveKey } from '../../core/verify/saved-key.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { type Positions } from './schedule.ts';

const FORMAT = 'qed-feeds/v1';

const schema = z.strictObject({
  format: z.literal(FORMAT),
  vkey: z.string(),
  head: z.unknown().optional(),
  positions: z.record(z.string(), z.strictObject({ stream: z.string(), next: z.int().min(0) })),
});

export interface PositionStore {
  /** The positions at the start. None is beyond the cut of a recovery since they were saved. */
  readonly saved: Positions;
  /** The cut of the last recovery, if nothing is saved: the disaster may have taken the file. */
  readonly fallback?: number | undefined;
  /** Replaces all positions, atomically and durably. */
  readonly save: (positions: Positions) => Promise<void>;
}

export interface StateFile {
  readonly headStore: () => HeadStore;
  /** Must precede the first verified response. Throws if the file is of a different log. */
  readonly bind: (trust: TrustRoot) => PositionStore;
}

export function openStateFile(path: string): StateFile {
  const saved = readState(path);
  const mutex = new Mutex();
  let head = saved?.head;
  let positions: Positions;
  let trusted: TrustRoot;

  async function write(): Promise<void> {
    const vkey = formatVkey(liveKey(trusted, head));
    const text = JSON.stringify({ format: FORMAT, vkey, head, positions: Object.fromEntries(positions) });
    await writeFileAtomic(path, `${text}\n`).catch((cause: unknown) => {
      throw new QedError('store-failed', `cannot write ${path}: ${reasonOf(cause)}`, { cause });
    });
  }

  return {
    headStore: () => ({
      load: () => Promise.resolve(head),
      save(latest) {
        head = latest;
        return mutex.run(write);
      },
    }),
    bind(trust) {
      trusted = trust;
      const size = (saved && cutOf(trust, saved.vkey, path))?.size ?? Infinity;
      const entries = Object.entries(saved?.positions ?? {});
      positions = new Map(
        entries.map(([id, { stream, next }]) => [id, { stream, next: Math.min(next, size) }]),
      );
      return {
        saved: positions,
        fallback: positions.size === 0 ? trust.past[0]?.size : undefined,
        save(latest) {
          positions = latest;
          return mutex.run(write);
        },
      };
    },
  };
}

function readState(path: string): z.infer<typeof schema> | undefined {
  try {
    return schema.parse(JSON.parse(readFileSync(path, 'utf8')));
  } catch (cause) {
    if (fieldOf(cause, 'code') === 'ENOENT') return undefined;
    const reason = cause instanceof z.ZodError ? `not a ${FORMAT} file` : reasonOf(cause);
    throw new QedError('store-failed', `cannot read ${path}: ${reason}`, {
      cause,
      hint: 'Restore an earlier copy, or delete the file. Without it, each feed begins at its start again.',
    });
  }
}
