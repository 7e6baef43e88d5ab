// Turns a feed's candidates into the events of one request.
import { sleep } from '../base/sleep.ts';
import { type Match } from '../search/verify/match.ts';
import { BATCH_BYTES_MAX } from './batches.ts';
import { type Protocol } from './protocol.ts';
import { type Candidate } from './source.ts';

/** A query that has run this long pauses, so that it takes at most a fifth of the time. */
const SLICE_MS = 10;
const PAUSE_FACTOR = 4;

export interface Batch {
  readonly events: readonly Uint8Array[];
  /** The versions of the first and the last event, if there is any. */
  readonly first: number;
  readonly last: number;
  /** The number of candidates before the first match. */
  readonly skipped: number;
  /** The number of candidates that the batch covers. */
  readonly covered: number;
  /** The checkpoint that the destination has once it accepts the batch. */
  readonly checkpoint: string | undefined;
}

/** The last event carries its checkpoint, unless that is the `delivered` one. */
export async function encodeBatch(
  candidates: readonly Candidate[],
  { encode }: Protocol,
  delivered: string | undefined,
  signal: AbortSignal,
): Promise<Batch> {
  const events: Uint8Array[] = [];
  let last: Match | undefined;
  let checkpoint = delivered;
  let skipped = 0;
  let covered = 0;
  let bytes = 0;
  let spentMs = 0;
  for (const candidate of candidates) {
    const steps = candidate.match();
    let step: IteratorResult<void, Match | undefined> | undefined;
    while (!step?.done && !signal.aborted) {
      const startedAt = performance.now();
      step = steps.next();
      spentMs += performance.now() - startedAt;
      if (spentMs < SLICE_MS) continue;
      await sleep(spentMs * PAUSE_FACTOR, signal);
      spentMs = 0;
    }
    if (!step?.done) break;
    const match = step.value;
    if (match) {
      const event = encode(match);
      bytes += event.length;
      if (last && bytes > BATCH_BYTES_MAX) break;
      events.push(event);
      last = match;
      ({ checkpoint } = candidate);
    } else if (!last) skipped++;
    covered++;
  }
  if (last && checkpoint !== delivered) events[events.length - 1] = encode(last, checkpoint);
  return {
    events,
    first: candidates[skipped]?.version ?? -1,
    last: last?.version ?? -1,
    skipped,
    covered,
    checkpoint,
  };
}
