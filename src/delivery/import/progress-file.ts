// Records import progress so that a run can resume without duplicates.
//
// A chunk's idempotency key is derived from `run` and the chunk's offset, so the log deduplicates a
// chunk that is resent after a lost response or a failed progress write.
//
// This works only if the chunk still holds the same events. `digest` and `pending` prove that, even
// if the file of events has changed or grown meanwhile.
import { hash, scryptSync } from 'node:crypto';
import { z } from 'zod';
import { readFileSync } from 'node:fs';
import { writeFileAtomicSync } from '../../core/base/atomic-file.ts';
import { concat, encodeHex, encodeU64, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { QedError, reasonOf, usage } from '../../core/base/errors.ts';
import { type TreeHead } from '../../core/verify/trust.ts';

const FORMAT = 'qed-import/v1';
const RUN_BYTES = 16;
/** How many chunks a run can rewind after a recovery. */
export const MARKS_MAX = 1_000;

const size = z.int().min(0);
/** A number of events, and the hash of their digests in hex. */
const chunk = z.object({ events: size, digest: z.string() });

const schema = chunk.extend({
  format: z.literal(FORMAT),
  run: z.hex().length(2 * RUN_BYTES),
  /** The key that the versions refer to. */
  vkey: z.string().nullable(),
  tenant: z.string().nullable(),
  /** The option `sendPayloads`, under the name that the file format has. */
  sendEvents: z.boolean(),
  /** The size and history digest of the log in the last receipt. */
  head: chunk.nullable(),
  /** A chunk that was sent, but not acknowledged. */
  pending: chunk.nullable(),
  /** The progress after each of the latest chunks. */
  marks: z.array(chunk.extend({ versionLast: size })),
  /** The size of the log before the first chunk was sent. Null if it is unknown. */
  sizeBefore: size.nullable(),
  /** When the pending chunk was first sent. */
  sentAt: size,
  /** The `keyFingerprint` of its sender. Empty if the log may not deduplicate it. */
  sentBy: z.string(),
  versionFirst: size.nullable(),
  versionLast: size.nullable(),
  /** The first check of a receipt that did not pass, which a resumed run must still report. */
  incomplete: z.string().nullable(),
});

export type Progress = Readonly<z.infer<typeof schema>>;

export function newProgress(
  random: Uint8Array,
  target: Pick<Progress, 'vkey' | 'tenant' | 'sendEvents'>,
): Progress {
  return {
    format: FORMAT,
    run: encodeHex(random.subarray(0, RUN_BYTES)),
    ...target,
    events: 0,
    digest: encodeHex(hash('sha256', new Uint8Array(0), 'buffer')),
    head: null,
    pending: null,
    marks: [],
    sizeBefore: null,
    sentAt: 0,
    sentBy: '',
    versionFirst: null,
    versionLast: null,
    incomplete: null,
  };
}

/** The progress that is left after a recovery at `cut`, which never splits a chunk. */
export function rewindProgress(before: Progress, cut: TreeHead, vkey: string): Progress {
  const { run, tenant, sendEvents, versionFirst, versionLast } = before;
  const head =
    before.head && before.head.events > cut.size
      ? { events: cut.size, digest: encodeHex(cut.root) }
      : before.head;
  const sizeBefore = before.sizeBefore && Math.min(before.sizeBefore, cut.size);
  // The pending chunk may have survived without its idempotency key.
  const progress = { ...before, vkey, head, sizeBefore, sentBy: '' };
  if (versionFirst === null || versionLast === null || versionLast < cut.size) return progress;
  if (versionFirst >= cut.size) return newProgress(Buffer.from(run, 'hex'), { vkey, tenant, sendEvents });
  const marks = before.marks.filter((mark) => mark.versionLast < cut.size);
  if (marks.length > 0) return { ...progress, ...marks.at(-1), marks, pending: null };
  throw usage(`cannot resume: a recovery lost the last ${before.marks.length} or more requests of the run`, {
    hint: `Check which events precede version ${cut.size}, remove the progress file, and add the others.`,
  });
}

/** The idempotency key of the chunk that follows after `events` events of the run. */
export function chunkKey(run: string, events: number): Uint8Array {
  const parts = concat(encodeUtf8(FORMAT), encodeUtf8(run), encodeU64(events));
  return new Uint8Array(hash('sha256', parts, 'buffer').subarray(0, RUN_BYTES));
}

/** The log scopes idempotency keys by credential. The hash is slow because API keys can be weak. */
export function keyFingerprint(run: string, apiKey = ''): string {
  return scryptSync(apiKey, run, 8).toString('hex');
}

export function readProgress(path: string): Progress {
  try {
    return schema.parse(JSON.parse(readFileSync(path, 'utf8')));
  } catch (cause) {
    throw new QedError('store-failed', `the progress in ${path} cannot be read`, {
      cause,
      hint: 'Find out which events are in the log with qed client membership before you add them again.',
    });
  }
}

export function writeProgress(path: string, progress: Progress): void {
  try {
    writeFileAtomicSync(path, `${JSON.stringify(progress)}\n`);
  } catch (cause) {
    throw new QedError('store-failed', `the progress could not be written to ${path}: ${reasonOf(cause)}`, {
      cause,
    });
  }
}
