// The one rule by which a node judges its background work: every standing duty has a deadline on
// the monotonic clock, and only evidence moves that deadline. The evidence is a success, a finished
// object or segment, or a look that finds nothing to do. So a loop that fails, hangs or has died
// becomes overdue, and nothing has to detect how. See "Health checks" in docs/guides/operations.md.
import { Gauge, type Registry } from 'prom-client';
import { QedError } from '../../core/base/errors.ts';
import { type Warning } from './health.ts';

const MINUTE_MS = 60_000;
const CHECK_BUCKET =
  'Check that the bucket responds, and that the node may read, write and delete its objects.';
const CHECK_DISK = 'Check that the volume of the data directory is writable, and has free space.';

/** `limitMs` is how long work that is due may go without succeeding or advancing. */
export const DUTIES = {
  disk: { work: 'the probe of the disk', limitMs: MINUTE_MS, remedy: CHECK_DISK },
  upload: {
    work: 'uploading to the archive',
    limitMs: MINUTE_MS,
    remedy: `${CHECK_BUCKET} In a cluster, you can also run qed member transfer-leadership.`,
  },
  backlog: {
    work: 'catching the archive up with the log',
    limitMs: 15 * MINUTE_MS,
    remedy: 'Check the connection to the archive. If the log has witnesses, check that a quorum cosigns.',
  },
  sealing: { work: 'sealing full segments', limitMs: 10 * MINUTE_MS, remedy: CHECK_DISK },
  purge: {
    work: 'deleting erased and expired payloads from the disk',
    limitMs: 10 * MINUTE_MS,
    remedy: CHECK_DISK,
  },
  erasure: { work: 'erasure in the archive', limitMs: 10 * MINUTE_MS, remedy: CHECK_BUCKET },
  expiry: { work: 'expiry in the archive', limitMs: 10 * MINUTE_MS, remedy: CHECK_BUCKET },
  backfill: { work: 'adding missing payloads to the archive', limitMs: 10 * MINUTE_MS, remedy: CHECK_BUCKET },
  eviction: { work: 'moving old segments to the archive', limitMs: 10 * MINUTE_MS, remedy: CHECK_BUCKET },
  sweep: { work: 'the sweep of the archive', limitMs: 10 * MINUTE_MS, remedy: CHECK_BUCKET },
  lock: { work: 'locking a checkpoint in the archive', limitMs: 10 * MINUTE_MS, remedy: CHECK_BUCKET },
  snapshot: {
    work: 'publishing a state snapshot',
    limitMs: 60 * MINUTE_MS,
    remedy: `${CHECK_BUCKET} The next attempt can be hours away, unless you restart the node.`,
  },
  scrub: {
    work: 'scrubbing',
    limitMs: 60 * MINUTE_MS,
    remedy: 'Check that the node can read its disk, and every object of its archive.',
  },
} as const satisfies Record<string, { work: string; limitMs: number; remedy: string }>;

export type DutyName = keyof typeof DUTIES;

/** The deadline of one duty. The loop that performs the duty reports here. */
export class Duty {
  readonly #limitMs: number;
  readonly #monotonic: () => number;
  #deadline: number;
  /** The last error since the last success, and the deadline at the first one. */
  #failure: { readonly error: unknown; readonly deadline: number } | undefined;

  constructor(limitMs: number, monotonic: () => number) {
    this.#limitMs = limitMs;
    this.#monotonic = monotonic;
    this.#deadline = monotonic() + limitMs;
  }

  get isOverdue(): boolean {
    return this.#monotonic() > this.#deadline;
  }

  /** The last attempt's error. Undefined after a success, and while the first attempt hangs. */
  get failure(): { readonly error: unknown } | undefined {
    return this.#failure;
  }

  /**
   * Reports that the work is done, that there is none, or that a part of it is done for good.
   * `dueInMs` is the time until the loop looks again.
   */
  succeed(dueInMs = 0): void {
    this.#failure = undefined;
    this.#deadline = this.#monotonic() + dueInMs + this.#limitMs;
  }

  /**
   * Reports a finished object or segment, which a retry may have to repeat. A duty that has failed
   * and is overdue therefore recovers only by succeeding.
   */
  advance(): void {
    if (this.#failure && this.isOverdue) return;
    this.#deadline = Math.max(this.#deadline, this.#monotonic() + this.#limitMs);
  }

  /** Reports that the duty waits for something that is reported by itself, such as the upload. */
  wait(dueInMs = 0): void {
    if (!this.#failure) this.succeed(dueInMs);
  }

  /** Takes back the advances of a failed retry, so that repeating the same steps gains no time. */
  fail(error: unknown): void {
    this.#deadline = this.#failure?.deadline ?? Math.min(this.#deadline, this.#monotonic() + this.#limitMs);
    this.#failure = { error, deadline: this.#deadline };
  }
}

export interface DutyReport {
  /** These fail the health URL and qed status. */
  readonly overdue: readonly Warning[];
  /** The duties whose last attempt has failed, but which still have time. */
  readonly retrying: readonly Warning[];
}

export interface Duties {
  /** Starts the duty's first deadline. `retryMs` extends its limit by the loop's first backoff. */
  readonly start: (name: DutyName, retryMs?: number) => Duty;
  readonly isOverdue: (name: DutyName) => boolean;
  readonly report: () => DutyReport;
}

export function createDuties(registry: Registry, monotonic = () => performance.now()): Duties {
  const started = new Map<DutyName, Duty>();
  new Gauge({
    name: 'qed_duty_overdue',
    help: '1 while a standing duty of the node has neither succeeded nor advanced in time.',
    labelNames: ['duty'] as const,
    registers: [registry],
    collect() {
      for (const [duty, { isOverdue }] of started) this.set({ duty }, Number(isOverdue));
    },
  });
  return {
    start(name, retryMs = 0) {
      const duty = new Duty(DUTIES[name].limitMs + retryMs, monotonic);
      started.set(name, duty);
      return duty;
    },
    isOverdue: (name) => started.get(name)?.isOverdue ?? false,
    report() {
      const overdue: Warning[] = [];
      const retrying: Warning[] = [];
      for (const [name, { isOverdue, failure }] of started) {
        if (isOverdue) overdue.push(describe(name, overdueProblem(name), failure));
        else if (failure && !isRace(failure.error))
          retrying.push(describe(name, retryingProblem(name), failure));
      }
      return { overdue, retrying };
    },
  };
}

/** Names the duty, but not the cause, so that anyone may read it. */
export function overdueProblem(name: DutyName): Omit<Warning, 'hint'> {
  return { code: `${name}-overdue`, message: `${DUTIES[name].work} is overdue` };
}

function retryingProblem(name: DutyName): Omit<Warning, 'hint'> {
  return { code: `${name}-retrying`, message: `${DUTIES[name].work} has failed, and will be retried` };
}

function describe(
  name: DutyName,
  { code, message }: Omit<Warning, 'hint'>,
  failure: Duty['failure'],
): Warning {
  const { remedy } = DUTIES[name];
  if (!failure) return { code, message: `${message}: it has stopped advancing`, hint: remedy };
  const { error } = failure;
  const cause = error instanceof QedError ? error : { message: String(error), hint: undefined };
  return { code, message: `${message}: ${cause.message}`, hint: cause.hint ?? remedy };
}

/** The loops take no locks, so losing a race is routine. It matters only if it never ends. */
function isRace(error: unknown): boolean {
  return error instanceof QedError && error.code === 'busy';
}
