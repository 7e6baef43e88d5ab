// Repeats the checks of the auditor agent. Each has its own alert and counts towards readiness, so
// that the success of one cannot hide the failure of another.
import { setMaxListeners } from 'node:events';
import { QedError } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { remoteError, type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { POLL_OVERDUE_MS, type Readiness } from '../runtime/readiness.ts';
import { isAccessDenied } from './pass.ts';

interface ChecksOptions extends Pick<WatchContext, 'log' | 'conditions'> {
  readonly client: Pick<LogClient, 'failover'>;
  readonly readiness: Readiness;
  /** While the log is empty, a check that finds nothing to verify has passed. */
  readonly isEmpty: () => boolean;
  /** Called when a local failure has ended a check. */
  readonly onFatal: (error: unknown) => void;
}

/** Resolves with true on success. Rejects on a missing or invalid response. */
export type RunCheck = () => Promise<boolean>;

export interface Checks {
  readonly signal: AbortSignal;
  /** Runs a check once, and sets or clears its alert. */
  readonly attempt: (what: string, run: RunCheck) => Promise<boolean>;
  readonly loop: (turn: () => Promise<void>) => void;
  /** Declares a readiness check, and repeats it. */
  readonly every: (everyMs: number, what: string, run: RunCheck) => void;
  readonly close: () => Promise<void>;
}

/** Time without a usable response before an outage is reported. */
const OUTAGE_MS = 15_000;
const RETRY_MS = 1_000;

export function createChecks({
  log,
  client,
  conditions,
  readiness,
  isEmpty,
  onFatal,
}: ChecksOptions): Checks {
  const stop = new AbortController();
  // Each loop listens to the signal, and so does each request that the rate limiter delays.
  setMaxListeners(0, stop.signal);
  const { signal } = stop;
  const loops: Promise<void>[] = [];

  /** Responses are unsigned, so an invalid one is `inconsistent`, not `tampering`. */
  async function attempt(what: string, run: RunCheck): Promise<boolean> {
    const subject = `log: ${what}`;
    try {
      const hasPassed = await run();
      conditions.set('outage', subject);
      conditions.set('inconsistent', subject);
      return hasPassed || isEmpty();
    } catch (error) {
      if (signal.aborted) return false;
      if (!(error instanceof QedError)) throw error;
      const failure = {
        code: error.code,
        message: `cannot verify the ${what} of ${log.name}: ${error.message}`,
      };
      const isSilent = remoteError(error).kind !== 'verification';
      // Waiting does not fix a missing key.
      conditions.set(
        'outage',
        subject,
        isSilent ? failure : undefined,
        isAccessDenied(error) ? 0 : OUTAGE_MS,
      );
      if (!isSilent) conditions.set('inconsistent', subject, failure);
      client.failover();
      return false;
    }
  }

  function loop(turn: () => Promise<void>): void {
    async function run(): Promise<void> {
      while (!signal.aborted) await turn();
    }
    loops.push(run().catch(onFatal));
  }

  function every(everyMs: number, what: string, run: RunCheck): void {
    const check = readiness.declare(what, everyMs + POLL_OVERDUE_MS);
    loop(async () => {
      const hasPassed = await attempt(what, run);
      if (hasPassed) check.pass();
      await sleep(hasPassed && !isEmpty() ? everyMs : Math.min(everyMs, RETRY_MS), signal);
    });
  }

  async function close(): Promise<void> {
    stop.abort();
    await Promise.all(loops);
  }

  return { signal, attempt, loop, every, close };
}
