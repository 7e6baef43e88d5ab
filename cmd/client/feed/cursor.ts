// The position of a feed. The file also has the log's key and a verified head, so a resumed feed
// detects a log that was replaced, rolled back or forked.
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { writeFileAtomic } from '../../../src/base/atomic-file.ts';
import { QedError, reasonOf, usage } from '../../../src/base/errors.ts';
import { fieldOf } from '../../../src/base/json.ts';
import { Mutex } from '../../../src/base/mutex.ts';
import { type Client } from '../../../src/client/client.ts';
import { type RangeBound } from '../../../src/client/list.ts';
import { type Clauses } from '../../../src/verify/queries/label-run.ts';
import { type HeadStore } from '../../../src/client/verified-head.ts';
import { formatVkey } from '../../../src/crypto/vkey.ts';

const FORMAT = 'qed-cursor/v1';

const schema = z.strictObject({
  format: z.literal(FORMAT),
  vkey: z.string(),
  tenant: z.string().nullable(),
  labels: z.array(z.array(z.string())).nullable(),
  next: z.union([z.int().min(0), z.iso.datetime().transform((text) => new Date(text))]),
  head: z.unknown().optional(),
});

export interface Cursor {
  /** The key of the log. Undefined for a new cursor. */
  readonly vkey: string | undefined;
  /** Where delivery resumes. Undefined for a new cursor. */
  readonly next: RangeBound | undefined;
  /** The client's store. A new cursor starts from the pinned head. */
  readonly headStore: (pinned: HeadStore | undefined) => HeadStore;
  /** Rejects a different log, tenant or labels. Returns a function that saves a position. */
  readonly bind: (client: Client, labels: Clauses | undefined) => (next: RangeBound) => Promise<void>;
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
    vkey: saved?.vkey,
    next: saved?.next,
    headStore: (pinned) => ({
      load: async () => (head ??= await pinned?.load()),
      // Without matching events, no delivery would record the head.
      async save(latest) {
        head = latest;
        await write?.();
      },
    }),
    bind({ trust, tenant: name }, clauses) {
      if (!trust) throw usage('a cursor requires verification');
      const vkey = formatVkey(trust.log);
      const [tenant, labels] = [name ?? null, clauses ?? null];
      if (saved) {
        if (saved.vkey !== vkey) throw mismatch('a different log key', saved.vkey);
        if (saved.tenant !== tenant) throw mismatch('a different tenant', saved.tenant);
        if (canonical(saved.labels) !== canonical(labels)) throw mismatch('different labels', saved.labels);
      }
      const writeAt = async (next: RangeBound): Promise<void> => {
        const text = JSON.stringify({ format: FORMAT, vkey, tenant, labels, next, head });
        await writeFileAtomic(path, `${text}\n`).catch((cause: unknown) => {
          throw new QedError('store-failed', `cannot write the cursor ${path}: ${reasonOf(cause)}`, {
            cause,
          });
        });
      };
      return (next) => {
        write = () => mutex.run(() => writeAt(next));
        return write();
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
