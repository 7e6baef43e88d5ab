// The position of a feed. The file also has the log's vkey and a verified head, so a resumed feed
// detects a log that was replaced, rolled back or forked, and rewinds after a recovery.
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { writeFileAtomic } from '../../core/base/atomic-file.ts';
import { QedError, reasonOf, usage } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { Mutex } from '../../core/base/mutex.ts';
import { type HeadStore } from '../../core/verify/live/verified-head.ts';
import { LANGUAGE_VERSION } from '../../core/search/wire.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { cutOf, liveKey } from '../../core/verify/saved-key.ts';

const FORMAT = 'qed-cursor/v1';

const selectionSchema = z.strictObject({
  query: z.string(),
  /** Null is the default tenant. Absent for all tenants. */
  tenant: z.string().nullish(),
  time: z.string(),
  system: z.boolean().optional(),
  strict: z.boolean().optional(),
});

const schema = selectionSchema.extend({
  format: z.literal(FORMAT),
  vkey: z.string(),
  /** The version of the query language in which the feed last ran. */
  language: z.int(),
  next: z.int().min(0),
  head: z.unknown().optional(),
});

type SavedCursor = z.infer<typeof schema>;
type Selection = z.infer<typeof selectionSchema>;

export interface Cursor {
  /** The client's store. A new cursor starts from the head that commands share. */
  readonly headStore: (shared: HeadStore | undefined) => HeadStore;
  /** Throws if the file was created for a different log or selection. */
  readonly bind: (trust: TrustRoot | undefined, selection: Selection) => Position;
}

export interface Position {
  /** The version at which delivery resumes. Undefined for a new cursor. */
  readonly next: number | undefined;
  /** Records durably that every match before `next` was delivered. */
  readonly save: (next: number) => Promise<void>;
}

export function openCursor(path: string): Cursor {
  const saved = readCursor(path);
  let head = saved?.head;
  /** Writes the last saved position with the current head. */
  let write: (() => Promise<void>) | undefined;
  const mutex = new Mutex();
  return {
    headStore: (shared) => ({
      load: async () => (head ??= await shared?.load()),
      // Without matching events, no delivery would record the head.
      async save(latest) {
        head = latest;
        await write?.();
      },
    }),
    bind: (trust, selection) => {
      if (!trust) throw usage('a cursor requires verification');
      const cut = saved && cutOf(trust, saved.vkey, `the cursor ${path}`);
      const resumeAt = cut ? Math.min(saved.next, cut.size) : saved?.next;
      if (saved) checkSelection(path, saved, selection, `a new file with --since ${resumeAt}`);
      const writeAt = async (next: number): Promise<void> => {
        const vkey = formatVkey(liveKey(trust, head));
        const text = JSON.stringify({
          format: FORMAT,
          vkey,
          language: LANGUAGE_VERSION,
          ...selection,
          next,
          head,
        });
        await writeFileAtomic(path, `${text}\n`).catch((cause: unknown) => {
          throw new QedError('store-failed', `cannot write the cursor ${path}: ${reasonOf(cause)}`, {
            cause,
          });
        });
      };
      return {
        next: resumeAt,
        save: (next: number) => {
          write = () => mutex.run(() => writeAt(next));
          return write();
        },
      };
    },
  };
}

/** `replacement` describes a cursor that continues where this one has stopped. */
function checkSelection(path: string, saved: SavedCursor, given: Selection, replacement: string): void {
  for (const name of selectionSchema.keyof().options) {
    if (saved[name] === given[name]) continue;
    const value = saved[name] === undefined ? 'not given' : JSON.stringify(saved[name]);
    throw usage(`the cursor ${path} has a different ${name} setting: ${value}`, {
      hint: `Use the query and flags that created the cursor, or ${replacement}.`,
    });
  }
  if (saved.language !== LANGUAGE_VERSION)
    throw usage(`the cursor ${path} is from another version of the query language`, {
      hint: `Check that the query still selects the events that you want, and use ${replacement}.`,
    });
}

function readCursor(path: string): SavedCursor | undefined {
  try {
    return schema.parse(JSON.parse(readFileSync(path, 'utf8')));
  } catch (cause) {
    if (fieldOf(cause, 'code') === 'ENOENT') return undefined;
    const reason = cause instanceof z.ZodError ? `not a ${FORMAT} file` : reasonOf(cause);
    throw new QedError('store-failed', `cannot read the cursor ${path}: ${reason}`, {
      cause,
      hint: 'Use a new file, with --since set to the last version that the receiver has.',
    });
  }
}
