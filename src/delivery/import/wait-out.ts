// Waits out outages of the log. A pipe needs this, because its lines cannot be read again.
import { QedError } from '../../core/base/errors.ts';
import { sleep } from '../../core/base/sleep.ts';

/** Repeats `attempt` for as long as the log is unavailable. Any other failure is thrown. */
export type WaitOut = <Result>(attempt: () => Promise<Result>) => Promise<Result>;

/** Most attempts retry with backoff themselves. This paces those that fail at once. */
const PAUSE_MS = 1_000;

/** After `stop`, the next failure is thrown. */
export function waitOutOutages(
  stop: AbortSignal,
  notify: (text: string) => void,
  pause: (ms: number) => Promise<void> = sleep,
): WaitOut {
  return async (attempt) => {
    let reported: string | undefined;
    for (;;) {
      try {
        const result = await attempt();
        if (reported !== undefined) notify('qed: the log is available again');
        return result;
      } catch (error) {
        if (stop.aborted || !isOutage(error)) throw error;
        if (reported !== error.code) notify(`qed: waiting until the log is available: ${error.message}`);
        reported = error.code;
      }
      await pause(PAUSE_MS);
    }
  };
}

function isOutage(error: unknown): error is QedError {
  if (!(error instanceof QedError) || error.kind !== 'unavailable') return false;
  // A quiet log would stay stale for as long as its only writer waits.
  if (error.code === 'head-stale') return false;
  // An archive never accepts events, and a gateway accepts them without a failure or a receipt.
  return error.code !== 'read-only' && (error.code !== 'outcome-unknown' || error.cause !== undefined);
}
