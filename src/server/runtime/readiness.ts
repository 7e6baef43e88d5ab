// Detects transient conditions under which an append to this node would fail: an engine alarm, no
// leader, or no progress.
//
// Progress is measured with one linearizable read per second. It completes only if this node can
// reach a quorum and apply what is committed, so it also detects faults that report no error, such
// as a one-way partition or a blocked database.
import { type Clock } from '../../core/base/clock.ts';
import { type ClusterStatus } from '../consensus/cluster-engine.ts';
import { QedError } from '../../core/base/errors.ts';
import { type Logger, withHint } from '../../core/base/logger.ts';

export interface ReadinessOptions {
  readonly status: () => Pick<ClusterStatus, 'routeId' | 'alarm'>;
  readonly linearize: (signal: AbortSignal) => Promise<void>;
  /** Reads are expected to block during catch-up, so that is not a stall. */
  readonly isCatchingUp: () => boolean;
  readonly clock: Clock;
  /** Called when a stall or an alarm begins, and with undefined when it ends. */
  readonly onChange: (error: QedError | undefined) => void;
}

export interface Readiness {
  readonly error: () => QedError | undefined;
  /** True if the fault may be local, so that another node would be a better leader. */
  readonly isStalled: () => boolean;
  readonly close: () => void;
}

const TICK_MS = 1_000;
/** Counted in ticks, so that a pause of the whole process is not mistaken for a stall. */
const TIMEOUT_TICKS = 5;

export function startReadiness(options: ReadinessOptions): Readiness {
  const { status, linearize, isCatchingUp, clock, onChange } = options;
  let probe: { readonly controller: AbortController; ticks: number } | undefined;
  let ticksWithoutProgress = 0;
  let reported: QedError | undefined;
  let cancelTick = clock.after(TICK_MS, tick);

  const hasTimedOut = (): boolean => ticksWithoutProgress > TIMEOUT_TICKS;
  const fault = (): QedError | undefined => status().alarm ?? (hasTimedOut() ? noProgress() : undefined);

  function tick(): void {
    cancelTick = clock.after(TICK_MS, tick);
    if (probe && ++probe.ticks >= TIMEOUT_TICKS) cancelProbe();
    // Time without a leader does not count, or a newly elected leader would step down at once.
    if (status().routeId === undefined || isCatchingUp()) ticksWithoutProgress = 0;
    else {
      ticksWithoutProgress += 1;
      if (!probe) void runProbe();
    }
    const error = fault();
    if (error?.code !== reported?.code) onChange(error);
    reported = error;
  }

  async function runProbe(): Promise<void> {
    const controller = new AbortController();
    probe = { controller, ticks: 0 };
    const succeeded = await linearize(controller.signal).then(
      () => true,
      () => false,
    );
    if (controller.signal.aborted) return;
    probe = undefined;
    if (succeeded) ticksWithoutProgress = 0;
  }

  function cancelProbe(): void {
    probe?.controller.abort();
    probe = undefined;
  }

  return {
    error: () => fault() ?? (status().routeId === undefined ? noLeader() : undefined),
    isStalled: () => hasTimedOut() || status().alarm?.code === 'store-stalled',
    close: () => {
      cancelTick();
      cancelProbe();
    },
  };
}

export function noLeader(): QedError {
  return new QedError('no-leader', 'this node has no connection to a leader', {
    hint: 'Check that a majority of the nodes, or of the etcd members, is running and reachable.',
  });
}

function noProgress(): QedError {
  return new QedError('busy', `linearizable read timed out after ${(TIMEOUT_TICKS * TICK_MS) / 1000} s`, {
    hint: 'Check the disk of this node and its connection to the leader or to etcd.',
  });
}

export function logStall(logger: Logger, error: QedError | undefined): void {
  if (error) logger.warn(`appends are stalled: ${withHint(error)}`);
  else logger.info('the stall has cleared');
}
