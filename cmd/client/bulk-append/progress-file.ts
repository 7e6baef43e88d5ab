// Records add-bulk progress so that a run can resume without duplicates. It is a small JSON file
// next to the input:
//
//   { "format": "qed-add-bulk/v1", "run", "vkey", "tenant", "sendEvents",
//     "events", "digest",                       the events that are done: number, hash of digests
//     "pending": null | { "events", "digest" }  a chunk that was sent, but may not have been done
//     "head": null | { "events", "digest" }     size and root of the log in the last receipt
//     "sizeBefore", "sentAt", "sentBy", "versionFirst", "versionLast", "incomplete" }
//
// A chunk's idempotency key is derived from `run` and the chunk's offset, so the log deduplicates a
// chunk that is resent after a lost response or a failed progress write.
//
// This works only if the chunk still holds the same events. `digest` and `pending` prove that, even
// if the file of events has changed or grown meanwhile.
import { hash, scryptSync } from 'node:crypto';
import { fieldsOf } from '../../../src/base/json.ts';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { writeFileAtomicSync } from '../../../src/base/atomic-file.ts';
import { concat, decodeHex, encodeHex, encodeU64, encodeUtf8, isSize } from '../../../src/crypto/encoding.ts';
import { QedError, reasonOf } from '../../../src/base/errors.ts';

const FORMAT = 'qed-add-bulk/v1';
const RUN_BYTES = 16;

export interface Chunk {
  readonly events: number;
  /** Hex. */
  readonly digest: string;
}

export interface Progress extends Chunk {
  /** Hex. */
  readonly run: string;
  readonly vkey: string | null;
  readonly tenant: string | null;
  readonly sendEvents: boolean;
  /** The size and history digest of the log in the last receipt. */
  readonly head: Chunk | null;
  readonly pending: Chunk | null;
  /** The size of the log before the first chunk was sent. Null if it is unknown. */
  readonly sizeBefore: number | null;
  /** When the pending chunk was first sent. */
  readonly sentAt: number;
  /** The `keyFingerprint` of its sender. Empty if it was sent with several keys. */
  readonly sentBy: string;
  readonly versionFirst: number | null;
  readonly versionLast: number | null;
  /** The first check of a receipt that did not pass, which a resumed run must still report. */
  readonly incomplete: string | null;
}

export function newProgress(
  random: Uint8Array,
  target: Pick<Progress, 'vkey' | 'tenant' | 'sendEvents'>,
): Progress {
  return {
    run: encodeHex(random.subarray(0, RUN_BYTES)),
    ...target,
    events: 0,
    digest: encodeHex(hash('sha256', new Uint8Array(0), 'buffer')),
    head: null,
    pending: null,
    sizeBefore: null,
    sentAt: 0,
    sentBy: '',
    versionFirst: null,
    versionLast: null,
    incomplete: null,
  };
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

export function hasProgress(path: string): boolean {
  return existsSync(path);
}

export function readProgress(path: string): Progress {
  let json: unknown;
  try {
    json = JSON.parse(readFileSync(path, 'utf8'));
  } catch (cause) {
    throw corruptError(path, cause);
  }
  const fields = fieldsOf(json);
  const { run, vkey, tenant, sendEvents, sentAt, sentBy } = fields;
  const { sizeBefore, versionFirst, versionLast, incomplete } = fields;
  const isValid =
    fields['format'] === FORMAT &&
    typeof run === 'string' &&
    decodeHex(run, RUN_BYTES) !== undefined &&
    (vkey === null || typeof vkey === 'string') &&
    (tenant === null || typeof tenant === 'string') &&
    typeof sendEvents === 'boolean' &&
    typeof sentBy === 'string' &&
    (incomplete === null || typeof incomplete === 'string') &&
    isSize(sentAt) &&
    (sizeBefore === null || isSize(sizeBefore)) &&
    (versionFirst === null || isSize(versionFirst)) &&
    (versionLast === null || isSize(versionLast));
  if (!isValid) throw corruptError(path);
  const pending = fields['pending'] === null ? null : readChunk(fields['pending'], path);
  const head = fields['head'] === null ? null : readChunk(fields['head'], path);
  const done = { ...readChunk(fields, path), sizeBefore, versionFirst, versionLast, incomplete };
  return { run, vkey, tenant, sendEvents, head, pending, sentAt, sentBy, ...done };
}

function readChunk(json: unknown, path: string): Chunk {
  const fields = fieldsOf(json);
  const { events, digest } = fields;
  if (isSize(events) && typeof digest === 'string') return { events, digest };
  throw corruptError(path);
}

export function writeProgress(path: string, progress: Progress): void {
  try {
    writeFileAtomicSync(path, `${JSON.stringify({ format: FORMAT, ...progress })}\n`);
  } catch (cause) {
    throw new QedError('store-failed', `the progress could not be written to ${path}: ${reasonOf(cause)}`, {
      cause,
    });
  }
}

export function removeProgress(path: string): void {
  rmSync(path, { force: true });
}

function corruptError(path: string, cause?: unknown): QedError {
  return new QedError('store-failed', `the progress in ${path} cannot be read`, {
    ...(cause === undefined ? {} : { cause }),
    hint: 'Find out which events are in the log with qed client membership before you add them again.',
  });
}
