// Keeps an archive in sync with its log. Polls every second while idle, and pauses after each sync
// because it costs several writes.
import { sleep } from '../base/sleep.ts';
import { backoffMs } from '../base/retry.ts';
import { waitAtMost } from '../base/clock.ts';
import { QedError } from '../base/errors.ts';
import { type Archived, type Archiver } from './archiver.ts';

export interface SyncLoopOptions {
  readonly archiver: Pick<Archiver, 'advance'>;
  /** Delay after a sync that wrote data. */
  readonly everyMs: number;
  /** Returns false while another node is responsible for archiving. */
  readonly isWanted?: () => boolean;
  readonly onArchived: (archived: Archived) => void;
  /** Called once for each new reason why a sync was incomplete. */
  readonly onShortfall?: (shortfall: string) => void;
  /** The step is retried, with backoff after a verification error. */
  readonly onFailure: (error: unknown) => void;
}

export interface SyncLoop {
  /** Runs a final sync for up to `graceMs`, so that a stopping log is fully archived. */
  readonly close: (graceMs?: number) => Promise<void>;
}

const POLL_MS = 1_000;
const BACKOFF_MAX_MS = 60_000;
const GRACE_MS = 10_000;

export function startSyncLoop(options: SyncLoopOptions): SyncLoop {
  const { archiver, everyMs, isWanted = () => true } = options;
  const stop = new AbortController();
  let failures = 0;
  let reported: string | undefined;

  /** Returns how long to wait until the next step. */
  async function step(): Promise<number> {
    try {
      const archived = isWanted() ? await archiver.advance() : undefined;
      failures = 0;
      const reason = archived?.shortfall ?? archived?.deferredExpiry;
      if (reason !== undefined && reason !== reported) {
        reported = reason;
        options.onShortfall?.(reported);
      }
      if (archived === undefined || archived.from === archived.size) return Math.min(POLL_MS, everyMs);
      options.onArchived(archived);
      return everyMs;
    } catch (error) {
      options.onFailure(error);
      if (!(error instanceof QedError) || error.kind !== 'verification') return everyMs;
      // A briefly unmounted volume looks like a rollback, so the first retries come quickly.
      return backoffMs(failures++, { initialMs: everyMs, maxMs: BACKOFF_MAX_MS });
    }
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) await sleep(await step(), stop.signal);
    await step();
  }

  const running = run();
  return {
    async close(graceMs = GRACE_MS) {
      stop.abort();
      await waitAtMost(graceMs, running);
    },
  };
}
