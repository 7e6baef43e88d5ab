// The position of a feed. The file also has the log's key and a verified head, so a resumed feed
// detects a log that was replaced, rolled back or forked, and rewinds after a recovery.
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { writeFileAtomic } from '../../../src/base/atomic-file.ts';
import { QedError, reasonOf, usage } from '../../../src/base/errors.ts';
import { fieldOf } from '../../../src/base/json.ts';
import { Mutex } from '../../../src/base/mutex.ts';
import { type RangeBound } from '../../../src/client/list.ts';
import { type Clauses } from '../../../src/verify/queries/label-run.ts';
import { type HeadStore } from '../../../src/client/verified-head.ts';
import { type TrustRoot } from '../../../src/verify/trust.ts';
import { formatVkey } from '../../../src/crypto/vkey.ts';
import { cutOf, liveKey } from '../heads-file.ts';

const FORMAT = 'qed-cursor/v1';

const schema = z.strictObject({
  format: z.literal(FORMAT),
  vkey: z.string(),
  tenant: z.string().nullable(),
  labels: z.array(z.array(z.string())).nullable(),
  next: z.union([z.int().min(0), z.iso.datetime().transform((text) => new Date(text))]),
  head: z.unknown().optional(),
});

interface Feed {
  readonly trust: TrustRoot | undefined;
  readonly tenant: string | undefined;
  readonly labels: Clauses | undefined;
}

interface Position {
  /** Where delivery resumes. Undefined for a new cursor. */
  readonly next: RangeBound | undefined;
  readonly save: (next: RangeBound) => Promise<void>;
}

export interface Cursor {
  /** The client's store. A new cursor starts from the head that commands share. */
  readonly headStore: (shared: HeadStore | undefined) => HeadStore;
  /** Rejects a different log, tenant or labels. */
  readonly bind: (feed: Feed) => Position;
}

export function openCursor(path: string): Cursor {
  const saved = readCursor(path);
  let head = saved?.head;
  /** Writes the last saved position with the current head. */
  let write: (() => Promise<void>) | undefined;
  const mutex = new Mutex();
  const mismatch = (what: string, value: unknown): QedError =>
    usage(`the cursor ${path} belongs to ${what}: ${JSON.stringify(value)}`, {
      hint: 'Use the flags that created the cursor, or a new file.',
    });
  return {
    headStore: (shared) => ({
      load: async () => (head ??= await shared?.load()),
      // Without matching events, no delivery would record the head.
      async save(latest) {
        head = latest;
        await write?.();
      },
    }),
    bind({ trust, tenant = null, labels = null }) {
      if (!trust) throw usage('a cursor requires verification');
      const cut = saved && cutOf(trust, saved.vkey, `the cursor ${path}`);
      if (saved) {
        if (saved.tenant !== tenant) throw mismatch('a different tenant', saved.tenant);
        if (canonical(saved.labels) !== canonical(labels)) throw mismatch('different labels', saved.labels);
      }
      const writeAt = async (next: RangeBound): Promise<void> => {
        const vkey = formatVkey(liveKey(trust, head));
        const text = JSON.stringify({ format: FORMAT, vkey, tenant, labels, next, head });
        await writeFileAtomic(path, `${text}\n`).catch((cause: unknown) => {
          throw new QedError('store-failed', `cannot write the cursor ${path}: ${reasonOf(cause)}`, {
            cause,
          });
        });
      };
      return {
        next: cut && typeof saved.next === 'number' ? Math.min(saved.next, cut.size) : saved?.next,
        save(next) {
          write = () => mutex.run(() => writeAt(next));
          return write();
        },
      };
    },
  };
}

function canonical(clauses: Clauses | null): string | undefined {
  return clauses
    ?.map((labels) => JSON.stringify(labels.toSorted()))
    .toSorted()
    .join();
}

function readCursor(path: string): z.infer<typeof schema> | undefined {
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
