// Appends lines in chunks, in order, and resumes interrupted runs.
//
// With a progress file, a successful run has logged every line exactly once, regardless of earlier
// failures. See progress-file.ts.
import { createHash, hash, type Hash } from 'node:crypto';
import { type SignedSnapshot } from '../../core/protocol/proofs/proof.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { UNCHECKED, type ClientVerdict } from '../../core/verify/checks.ts';
import { withCaveats, type Caveat } from '../../core/verify/caveats.ts';
import { type Client } from '../../client/client.ts';
import { tenantName } from '../../core/verify/live/session.ts';
import { LABELS_MAX } from '../../core/protocol/labels.ts';
import { DISTINCT_LABELS_MAX } from '../../core/protocol/limits.ts';
import { hasCode, usage, type QedError } from '../../core/base/errors.ts';
import { type EventReader, type InputEvent } from './stream-input.ts';
import { deliverChunk, type DeliveryOptions } from './deliver-chunk.ts';
import { readSize, withDoubt } from './find-chunk.ts';
import { type WaitOut } from './wait-out.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { liveKey } from '../../core/verify/saved-key.ts';
import { chunkKey, keyFingerprint, MARKS_MAX, writeProgress, type Progress } from './progress-file.ts';

/** Fits the body limit with one more event of maximum size, even if escaping doubles both. */
const CHUNK_BYTES_MAX = 768 * 1024;
/** How long a line waits for its chunk to fill. */
const FLUSH_MS = 500;

export interface Source {
  readonly reader: EventReader;
  readonly progressPath: string | undefined;
}

export interface BulkResult {
  readonly progress: Progress;
  readonly signedSnapshot: SignedSnapshot | undefined;
  readonly verdict: ClientVerdict;
  /** The number of events, from the start of the input, for which this run has seen no receipt. */
  readonly resumedAt: number;
}

export interface AppendOptions extends DeliveryOptions {
  readonly apiKey: string | undefined;
  readonly onLogged: (events: number) => void;
  readonly chunkEvents: number;
}

export async function appendLines(
  { reader, progressPath }: Source,
  before: Progress,
  options: AppendOptions,
): Promise<BulkResult> {
  const { client, apiKey, onLogged, chunkEvents, now, resend } = options;
  const waitOut: WaitOut = options.waitOut ?? ((attempt) => attempt());
  const mayLookUp = progressPath !== undefined || options.waitOut !== undefined;
  const runningHash = createHash('sha256');
  await skipDone(reader, before, runningHash);
  onLogged(before.events);
  let done = await waitOut(() => earlierResult(client, before));
  const sender = progressPath === undefined ? '' : keyFingerprint(before.run, apiKey);
  let progress = before;
  let resumedAt = before.events;
  const saveProgress = (next: Progress): void => {
    progress = next;
    if (progressPath !== undefined) writeProgress(progressPath, next);
  };
  /** The events of refused chunks, which precede the rest of the input. */
  const refused: InputEvent[] = [];
  let eventsMax = chunkEvents;
  for (;;) {
    const chunk = await readChunk(reader, refused, progress, eventsMax);
    const pending = {
      events: chunk.events.length,
      digest: encodeHex(hash('sha256', chunk.digests, 'buffer')),
    };
    checkPending(progress, pending);
    if (chunk.events.length === 0) return { ...done, progress, resumedAt };
    const tenants = chunk.events.map((event) => tenantOf(event, client));
    const payloads = chunk.events.map(({ payload }) => payload);
    const labels = chunk.events.map((event) => event.labels ?? []);
    if (mayLookUp && progress.events === 0 && !progress.pending) {
      // Saved first, so that the run can be resumed if the log is unreachable.
      saveProgress(progress);
      progress = { ...progress, sizeBefore: await waitOut(() => readSize(client)) };
    }
    const after = progress.versionLast ?? (progress.sizeBefore ?? Infinity) - 1;
    const sentAt = progress.pending ? progress.sentAt : now();
    const sentBy = progress.pending && progress.sentBy !== sender ? '' : sender;
    const isNew = progress.pending === null;
    const maySplit = isNew || resend;
    const onFailure = (error: unknown): undefined => {
      // This request logged nothing, so a resumed run can send smaller chunks.
      if (maySplit && hasCode(error, 'body-too-large', 'batch-too-large')) {
        // An earlier run may have logged it, and the smaller chunks will count as new.
        const doubt = isNew ? null : possibleDuplicates(progress.events, pending.events);
        if (doubt !== null) options.onPossibleDuplicate(doubt);
        saveProgress({ ...progress, pending: null, incomplete: progress.incomplete ?? doubt });
      }
      if (!maySplit || !hasCode(error, 'batch-too-large') || pending.events === 1) throw error;
      // Only the log knows how many labels its rules derive.
      refused.unshift(...chunk.events);
      eventsMax = Math.ceil(pending.events / 2);
    };
    saveProgress({ ...progress, pending, sentAt, sentBy });
    const added = await deliverChunk(
      {
        payloads,
        labels,
        tenants,
        sendPayloads: progress.sendEvents,
        idempotencyKey: chunkKey(progress.run, progress.events),
        sentAt,
        earlierRunAt: isNew ? undefined : sentBy === sender ? sentAt : -Infinity,
        after,
        hasReceipt: progress.versionLast !== null,
      },
      options,
    ).catch(onFailure);
    if (!added) continue;
    if (added.isFromEarlierRun) resumedAt += pending.events;
    const { versionFirst, versionLast, signedSnapshot } = added;
    const verdict =
      progress.incomplete === null ? added.verdict : withDoubt(added.verdict, progress.incomplete);
    const open = client.trust && verdict.checks.find(({ status }) => status !== 'verified');
    runningHash.update(chunk.digests);
    const mark = { events: progress.events + pending.events, digest: digestSoFar(runningHash), versionLast };
    saveProgress({
      ...progress,
      ...mark,
      marks: [...progress.marks, mark].slice(-MARKS_MAX),
      vkey: client.trust ? formatVkey(liveKey(client.trust, signedSnapshot)) : progress.vkey,
      pending: null,
      incomplete: progress.incomplete ?? open?.message ?? null,
      head: {
        events: signedSnapshot.snapshot.version + 1,
        digest: encodeHex(signedSnapshot.snapshot.historyDigest),
      },
      versionFirst: progress.versionFirst ?? versionFirst,
    });
    const wasIncomplete = done.signedSnapshot !== undefined && done.verdict.status !== 'verified';
    done = {
      progress,
      signedSnapshot,
      verdict: wasIncomplete ? done.verdict : verdictOfRun(verdict, resumedAt, progress.events),
    };
    onLogged(chunk.events.length);
  }
}

/** A log that was rolled back since the interruption may have lost the events that are skipped. */
async function earlierResult(client: Client, progress: Progress): Promise<Omit<BulkResult, 'resumedAt'>> {
  const { head, events, incomplete } = progress;
  if (head === null) return { progress, signedSnapshot: undefined, verdict: UNCHECKED };
  const found = await client.snapshot(head.events - 1).catch((error: unknown) => {
    if (hasCode(error, 'version-unknown', 'log-empty')) return undefined;
    throw error;
  });
  if (!found || encodeHex(found.snapshot.historyDigest) !== head.digest)
    throw usage(`the log no longer has the history in which it acknowledged the first ${events} events`, {
      hint: 'If it was recovered, pass the new trust file. Otherwise check which events remain, remove the progress file, and add the others.',
    });
  const verdict = verdictOfRun(found.verdict, events, events);
  if (incomplete === null) return { progress, signedSnapshot: found, verdict };
  const checks = [...verdict.checks, { name: 'append', status: 'incomplete', message: incomplete } as const];
  return { progress, signedSnapshot: found, verdict: { ...verdict, status: 'incomplete', checks } };
}

/** Skips events that were already added, verifying that they are unchanged. */
async function skipDone(reader: EventReader, { events, digest }: Progress, runningHash: Hash): Promise<void> {
  for (let count = 0; count < events; count++) {
    const value = await reader.next();
    if (value === undefined) throw changed();
    runningHash.update(digestOf(value));
  }
  if (digestSoFar(runningHash) !== digest) throw changed();
}

async function readChunk(
  reader: EventReader,
  refused: InputEvent[],
  { pending }: Progress,
  chunkEvents: number,
): Promise<{ events: InputEvent[]; digests: Uint8Array }> {
  const events: InputEvent[] = [];
  let bytes = 0;
  let labels = 0;
  // A chunk that was sent before must be sent with the same events again.
  const isFull = (): boolean =>
    pending === null
      ? events.length === chunkEvents || bytes >= CHUNK_BYTES_MAX || labels + LABELS_MAX > DISTINCT_LABELS_MAX
      : events.length === pending.events;
  let timer: NodeJS.Timeout | undefined;
  let flush: Promise<undefined> | undefined;
  while (!isFull()) {
    const value = refused.shift() ?? (await reader.next(flush));
    if (value === undefined) break;
    events.push(value);
    bytes += value.payload.length + Buffer.byteLength(namesOf(value));
    labels += value.labels?.length ?? 0;
    if (pending === null)
      flush ??= new Promise((resolve) => (timer = setTimeout(resolve, FLUSH_MS, undefined)));
  }
  clearTimeout(timer);
  return { events, digests: Buffer.concat(events.map((event) => digestOf(event))) };
}

/** An exported event never moves from one named tenant to another. */
function tenantOf({ tenant }: InputEvent, client: Client): string | undefined {
  const own = tenantName(client.tenant);
  if (own === undefined) return tenant;
  if (tenant === undefined || tenant === own) return undefined;
  throw usage(`cannot import an event of the tenant ${tenant} into the tenant ${own}`);
}

function namesOf({ labels, tenant }: InputEvent): string {
  return labels ? JSON.stringify([tenant ?? null, labels]) : '';
}

function digestOf(event: InputEvent): Uint8Array {
  const bytes = event.labels ? Buffer.concat([Buffer.from(namesOf(event)), event.payload]) : event.payload;
  return hash('sha256', bytes, 'buffer');
}

function checkPending(
  { pending }: Progress,
  chunk: { readonly events: number; readonly digest: string },
): void {
  if (pending !== null && (pending.events !== chunk.events || pending.digest !== chunk.digest))
    throw changed();
}

function digestSoFar(runningHash: Hash): string {
  return runningHash.copy().digest('hex');
}

function possibleDuplicates(before: number, count: number): string {
  return `events ${before + 1} to ${before + count} of the input may be duplicated: they were sent before, with an unknown outcome`;
}

function changed(): QedError {
  return usage('the input has changed since the interrupted run', {
    hint: 'Lines may be appended to the file, but existing lines must not change.',
  });
}

/** Extends the verdict of the last chunk to the earlier ones, which were all verified. */
function verdictOfRun(last: ClientVerdict, resumedAt: number, events: number): ClientVerdict {
  if (last.status !== 'verified') return last;
  const first = resumedAt + 1;
  const message =
    first === events
      ? `event ${first} of the input is logged`
      : `events ${first} to ${events} of the input are logged`;
  const checks = last.checks.map((check) => (check.name === 'append' ? { ...check, message } : check));
  const caveats: Caveat[] = resumedAt === 0 ? [] : [{ code: 'earlier-receipts', count: resumedAt }];
  return withCaveats({ ...last, checks }, caveats);
}
