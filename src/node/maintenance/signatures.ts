// Builds the signatures of sealed payloads files. They only speed up searches, so the work waits
// while appends arrive in bulk, and while the disk is full.
import { logThrottled } from '../../base/logger.ts';
import { repeat, sleep } from '../../base/sleep.ts';
import { DamageError } from '../../storage/sealed/damage.ts';
import { type NodeContext, type Service } from '../node.ts';

const POLL_MS = 500;
const RETRY_MS = 30_000;
/** After this many events, the rate of appends is measured again. */
const BURST_EVENTS = 1_000;
const SAMPLE_MS = 250;
/** 4,000 events per second. */
const SAMPLE_EVENTS_MAX = 1_000;

/** Returns a function that resolves once the log grows slowly, or the signal aborts. */
export function createQuietWait(size: () => number, wait = sleep): (signal: AbortSignal) => Promise<void> {
  let quietAt = size();
  return async (signal) => {
    if (size() - quietAt < BURST_EVENTS) return;
    do {
      quietAt = size();
      await wait(SAMPLE_MS, signal);
    } while (size() - quietAt >= SAMPLE_EVENTS_MAX && !signal.aborted);
  };
}

export function signatureService({ state, logger }: NodeContext, isDiskFull: () => boolean): Service {
  const whenQuiet = createQuietWait(() => state.balloon.size);

  async function run(signal: AbortSignal): Promise<void> {
    try {
      await state.signatures.build(async () => {
        await whenQuiet(signal);
        return !signal.aborted && !isDiskFull();
      });
    } catch (error) {
      // The scrubber reports damage, and a file that a purge has just replaced looks like it.
      if (!signal.aborted && !(error instanceof DamageError))
        logThrottled(logger, 'warn', 'cannot build search signatures; retrying', error);
      await sleep(RETRY_MS, signal);
    }
  }

  return { start: () => ({ close: repeat(POLL_MS, run) }) };
}
