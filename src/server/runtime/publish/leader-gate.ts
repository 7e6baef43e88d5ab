// A leader may publish only after it has verified, in its current term, that its log extends what
// was published. Verifications run one at a time, so that a late result from an earlier term cannot
// replace the result for the current term.
import { sleep } from '../../../core/base/sleep.ts';

export interface LeaderGateOptions {
  /** The current term if this node is the leader. */
  readonly leaderTerm: () => number | undefined;
  /** A term that needs no verification. */
  readonly verifiedTerm: number | undefined;
  /** Retried for as long as this node is the leader. */
  readonly verify: () => Promise<void>;
  readonly onOpen: () => void;
  readonly onFailure: (error: unknown) => void;
  readonly signal: AbortSignal;
  readonly retryMs?: number;
}

const RETRY_MS = 1_000;

export function createLeaderGate(options: LeaderGateOptions) {
  const { leaderTerm, signal, retryMs = RETRY_MS } = options;
  let { verifiedTerm } = options;
  let isRunning = false;

  const isOpen = (): boolean => verifiedTerm !== undefined && verifiedTerm === leaderTerm();
  const pendingTerm = (): number | undefined => (signal.aborted || isOpen() ? undefined : leaderTerm());

  async function run(): Promise<void> {
    isRunning = true;
    for (let term = pendingTerm(); term !== undefined; term = pendingTerm()) {
      try {
        await options.verify();
        verifiedTerm = term;
        if (isOpen()) options.onOpen();
      } catch (error) {
        if (pendingTerm() !== term) continue;
        options.onFailure(error);
        await sleep(retryMs, signal);
      }
    }
    isRunning = false;
  }

  return {
    isOpen,
    /** Call this when the leader or the term may have changed. */
    notify: () => {
      if (!isRunning) void run();
    },
  };
}
