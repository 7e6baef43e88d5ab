// Batches append requests into records, resubmits each record until it is applied locally, and
// resolves the requests from local state.
//
// One record is in flight at a time. When idle, requests from one event loop turn form a record.
// Otherwise they wait for the current record plus two turns, so that its callers can add their next
// requests. Batch size thus grows with load.
//
// Each request settles exactly once, within `waitMs`. `outcome-unknown` means the engine accepted
// the record and the events may still be appended; any other error means they never will be. Until
// accepted, the record is rebuilt from the pending requests on each attempt.
import { entryCountOf, requestBytes, type AppendRequest } from '../../state/record.ts';
import { type Outcome } from '../../state/idempotency.ts';
import type { Clock } from '../../../core/base/clock.ts';
import { type Engine } from '../../consensus/engine.ts';
import { QedError } from '../../../core/base/errors.ts';
import { dueAt, initialRetryState, afterRejected, afterAccepted, type RetryState } from './proposal-retry.ts';
import { type QueueLimits, type Weight, RequestQueue, shiftWhile } from './request-queue.ts';
import { overtakers, type Place } from './sequence.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { labelCountOf } from '../../state/request-codec.ts';
import { REQUEST_LABELS_MAX, DISTINCT_LABELS_MAX } from '../../../core/protocol/limits.ts';

export interface Added extends Outcome {
  /** The record's last version. All its responses use the snapshot at this version. */
  readonly snapshotVersion: number;
}

/** An encoded record, with the id needed to look up its result. */
export interface ProposedRecord {
  readonly payload: Uint8Array;
  readonly id: string;
  /** How many records this node had applied when it made this one. */
  readonly since: number;
}

export interface ProposerLimits extends QueueLimits {
  /** Request timeout, including time in the queue. */
  readonly waitMs: number;
}

export interface ProposerOptions {
  readonly engine: Pick<Engine, 'status' | 'onChange' | 'submit'>;
  readonly state: {
    /** A record's result, or undefined until it is applied. */
    readonly find: StateMachine['find'];
    /** True if a record made at `since` that is not applied yet can never be applied. */
    readonly isLate: (since: number) => boolean;
    /** Number of applied records. */
    readonly count: number;
    /** Speculatively computes a record's result without exposing it. */
    readonly prepare: (payload: Uint8Array) => void;
    /** Prefetch hint for events that are likely to be appended soon. */
    readonly prefetch?: ((eventDigests: Uint8Array) => void) | undefined;
  };
  readonly clock: Clock;
  readonly limits: ProposerLimits;
  /** Resolves when these requests may be logged. Rejects with the error for their callers. */
  readonly admit?: ((requests: readonly AppendRequest[]) => Promise<void>) | undefined;
  /** The labels of a client request, or Infinity to reject it. Default: its given labels. */
  readonly countLabels?: ((request: AppendRequest) => number) | undefined;
  readonly makeRecord: (requests: readonly AppendRequest[]) => ProposedRecord;
  /**
   * Why no record can be made now, for example during a catch-up. Callers get this error at once.
   */
  readonly proposalError: () => QedError | undefined;
  /** Called when a request arrives while no record is in flight. */
  readonly onBusy?: () => void;
  /** Called when a record was applied. `seconds` is the time since it was first submitted. */
  readonly onRecord?: (record: { readonly events: number; readonly seconds: number }) => void;
}

export const proposerLimits: ProposerLimits = {
  eventsMax: 100_000,
  bytesMax: 64 * 1024 * 1024,
  waitMs: 10_000,
};

interface Waiter extends Weight {
  readonly request: AppendRequest;
  readonly place: Place | undefined;
  /** Counted when it is first considered for a record, so the queue holds no derived labels. */
  labels: number | undefined;
  readonly deadline: number;
  readonly resolve: (added: Added) => void;
  readonly reject: (error: unknown) => void;
}

/** The in-flight or next proposal. */
interface Proposal {
  /** Unsettled requests, earliest deadline first. A suffix of `requests`. */
  waiters: Waiter[];
  requests: readonly AppendRequest[];
  isAdmitted: boolean;
  /** Undefined until the engine accepts it. */
  record: ProposedRecord | undefined;
  submittedAt: number;
  retry: RetryState;
}

/** Each request settles exactly once, within `waitMs`. */
export class Proposer {
  readonly #options: ProposerOptions;
  readonly #clock: Clock;
  readonly #queue: RequestQueue<Waiter>;
  readonly #timer: DeadlineTimer;
  readonly #stopListening: () => void;
  #inFlight: Proposal | undefined;
  /** True if no other record preceded the last proposal, so speculation is likely to pay off. */
  #isNextLikely = true;
  /** True while the next record waits a turn or two for more requests. */
  #isGathering = false;
  #failure: QedError | undefined;
  /** The result of `close`, which `#closed` resolves. */
  #closing: Promise<void> | undefined;
  #closed: (() => void) | undefined;

  constructor(options: ProposerOptions) {
    const { engine, clock, limits } = options;
    this.#options = options;
    this.#clock = clock;
    this.#queue = new RequestQueue(limits);
    this.#timer = createDeadlineTimer(clock, () => this.#advance());
    // Delayed, because the engine may call back while `submit` is still running.
    this.#stopListening = engine.onChange(() => clock.soon(() => this.#advance()));
  }

  /** With a `place`, the request never overtakes an earlier one of its sequence. */
  readonly add = (request: AppendRequest, place?: Place): Promise<Added> => {
    if (this.#failure) return Promise.reject(this.#failure);
    if (this.#closing)
      return Promise.reject(new QedError('store-closed', 'cannot append: the node is stopping'));
    return new Promise((resolve, reject) => {
      const deadline = this.#clock.now() + this.#options.limits.waitMs;
      const events = entryCountOf(request);
      // A system event is alone in its record.
      const labels = request.kind === undefined ? undefined : Infinity;
      const bytes = requestBytes(request);
      const waiter: Waiter = {
        request,
        place,
        writer: request.writer,
        events,
        bytes,
        labels,
        deadline,
        resolve,
        reject,
      };
      if (!this.#queue.offer(waiter)) {
        reject(
          new QedError('busy', `the append queue is full (${this.#queue.events} events)`, {
            hint: 'Try again soon.',
          }),
        );
        return;
      }
      if (!request.tenants) this.#options.state.prefetch?.(request.eventDigests);
      this.#timer.fireBy(deadline);
      if (this.#inFlight) return;
      this.#options.onBusy?.();
      this.#gather(1);
    });
  };

  /** True if no request is queued or in flight. */
  isIdle(): boolean {
    return !this.#inFlight && this.#queue.length === 0;
  }

  get waitingEvents(): number {
    return this.#queue.events;
  }

  get waitingBytes(): number {
    return this.#queue.bytes;
  }

  /** Resolves the requests whose record is applied. Call it after the state has changed. */
  applied(): void {
    if (this.#inFlight) this.#resolveIfApplied(this.#inFlight);
    this.#advance();
  }

  /** Rejects all pending and further requests. Call it when the state machine has failed. */
  fail(error: QedError): void {
    this.#failure ??= error;
    this.#advance();
  }

  /** Rejects new requests, and resolves when the pending ones have settled. */
  close(): Promise<void> {
    return (this.#closing ??= new Promise((resolve) => {
      this.#closed = resolve;
      this.#advance();
    }));
  }

  /** Makes a record after this many turns of the event loop. */
  #gather(turns: 1 | 2): void {
    if (this.#isGathering) return;
    this.#isGathering = true;
    if (turns === 1) this.#clock.soon(this.#endGathering);
    else this.#clock.soon(() => this.#clock.soon(this.#endGathering));
  }

  readonly #endGathering = (): void => {
    this.#isGathering = false;
    this.#advance(true);
  };

  /** Advances the proposer. Called on every state change, engine change and timer. */
  #advance(isGathered = false): void {
    if (!this.isIdle()) {
      const now = this.#clock.now();
      const { routeId, failure: engineFailure } = this.#options.engine.status();
      const rejection = this.#failure ?? engineFailure ?? this.#options.proposalError();
      if (rejection || this.#firstDeadline() <= now) this.#rejectLate(now, routeId, rejection);
      if (isGathered && !this.#inFlight && this.#queue.length > 0 && routeId !== undefined)
        this.#inFlight = this.#begin();
      const admitted = this.#inFlight?.isAdmitted ? this.#inFlight : undefined;
      if (admitted?.waiters.length && routeId !== undefined && dueAt(admitted.retry, routeId) <= now)
        this.#submit(admitted, routeId, now);
      if (admitted?.waiters.length === 0) {
        this.#inFlight = undefined;
        if (this.#queue.length > 0) this.#gather(2);
      }
      if (!this.#inFlight && this.#queue.length > 0 && routeId !== undefined) this.#gather(1);
      if (this.#inFlight?.isAdmitted) this.#timer.fireBy(dueAt(this.#inFlight.retry, routeId));
      this.#timer.fireBy(this.#firstDeadline());
    }
    if (this.#closed && this.isIdle()) {
      this.#timer.cancel();
      this.#stopListening();
      this.#closed();
    }
  }

  #firstDeadline(): number {
    return Math.min(
      this.#inFlight?.waiters[0]?.deadline ?? Infinity,
      this.#queue.first?.deadline ?? Infinity,
    );
  }

  /** Rejects requests whose deadline has passed, and all that can no longer be logged. */
  #rejectLate(now: number, routeId: string | undefined, rejection: QedError | undefined): void {
    const last = rejection ? Infinity : now;
    const { limits } = this.#options;
    const failure = this.#failure;
    const neverLogged = (): QedError => rejection ?? notSubmittedError(limits, routeId);
    if (this.#inFlight?.record)
      rejectAll(takeLate(this.#inFlight.waiters, failure ? Infinity : now), () =>
        unknownOutcome(failure?.message ?? `timed out after ${limits.waitMs / 1000} s`, failure),
      );
    else if (this.#inFlight) rejectAll(takeLate(this.#inFlight.waiters, last), neverLogged);
    rejectAll(
      this.#queue.takeWhile(({ deadline }) => deadline <= last),
      neverLogged,
    );
  }

  #begin(): Proposal {
    const { admit, countLabels = labelCountOf } = this.#options;
    const waiters = this.#queue.takeRecord((waiter) => (waiter.labels ??= countLabels(waiter.request)));
    // A request above the limit is taken alone.
    if (hasTooManyLabels(waiters[0]!)) rejectAll(waiters.splice(0), tooManyLabels);
    const requests = waiters.map(requestOf);
    const isAdmitted = admit === undefined || waiters.length === 0;
    const next: Proposal = {
      waiters,
      requests,
      isAdmitted,
      record: undefined,
      submittedAt: 0,
      retry: initialRetryState,
    };
    if (!isAdmitted) void this.#awaitAdmission(next, admit(requests));
    return next;
  }

  async #awaitAdmission(next: Proposal, admission: Promise<void>): Promise<void> {
    try {
      await admission;
    } catch (error) {
      rejectAll(next.waiters.splice(0), () => error);
    }
    next.isAdmitted = true;
    this.#advance();
  }

  #submit(proposal: Proposal, routeId: string, now: number): void {
    let { record } = proposal;
    if (!record) {
      // This comes last, because an earlier request can fail until the engine accepts the record.
      rejectOvertakers(proposal);
      if (proposal.waiters.length === 0) return;
      proposal.requests = proposal.waiters.map(requestOf);
      try {
        record = this.#options.makeRecord(proposal.requests);
      } catch (error) {
        rejectAll(proposal.waiters.splice(0), () => error);
        return;
      }
    }
    const isTaken = this.#options.engine.submit(record.payload);
    proposal.retry = (isTaken ? afterAccepted : afterRejected)(proposal.retry, routeId, now);
    if (proposal.record || !isTaken) return;
    proposal.record = record;
    proposal.submittedAt = now;
    const { payload } = record;
    // Overlap the computation with fsync and replication.
    if (this.#isNextLikely) this.#clock.soon(() => this.#options.state.prepare(payload));
  }

  #resolveIfApplied({ record, requests, waiters, submittedAt }: Proposal): void {
    if (!record) return;
    const applied = this.#options.state.find(record.id, requests);
    if (applied) {
      const { outcomes, snapshot } = applied;
      this.#isNextLikely = this.#options.state.count === record.since + 1;
      let at = requests.length - waiters.length;
      for (const { resolve } of waiters.splice(0)) resolve(addedOf(outcomes[at++]!, snapshot.version));
      this.#options.onRecord?.({
        events: eventsOf(requests),
        seconds: (this.#clock.now() - submittedAt) / 1000,
      });
    } else if (this.#options.state.isLate(record.since))
      rejectAll(waiters.splice(0), () => unknownOutcome('the proposal expired'));
  }
}

/** A single timer that serves all deadlines. It may fire early, but never late. */
interface DeadlineTimer {
  readonly fireBy: (time: number) => void;
  readonly cancel: () => void;
}

function createDeadlineTimer(clock: Clock, fire: () => void): DeadlineTimer {
  let firesAt = Infinity;
  let cancel = (): void => undefined;
  return {
    fireBy(time) {
      if (time >= firesAt) return;
      cancel();
      firesAt = time;
      cancel = clock.after(time - clock.now(), () => {
        firesAt = Infinity;
        fire();
      });
    },
    cancel: () => cancel(),
  };
}

const requestOf = ({ request }: Waiter): AppendRequest => request;

function eventsOf(requests: readonly AppendRequest[]): number {
  return requests.reduce((sum, request) => sum + entryCountOf(request), 0);
}

/** Copies each field, because spreading an object takes many times as long. */
function addedOf({ kind, versionFirst, count, seed, reason }: Outcome, snapshotVersion: number): Added {
  const added = { kind, versionFirst, count, seed, snapshotVersion };
  return reason === undefined ? added : { ...added, reason };
}

function takeLate(waiters: Waiter[], now: number): Waiter[] {
  return shiftWhile(waiters, ({ deadline }) => deadline <= now);
}

/** All waiters share one error, because creating it takes longer than everything else here. */
function rejectAll(waiters: readonly Waiter[], makeError: () => unknown): void {
  if (waiters.length === 0) return;
  const error = makeError();
  for (const { reject } of waiters) reject(error);
}

function rejectOvertakers(proposal: Proposal): void {
  const rejected = overtakers(proposal.waiters);
  if (rejected.length === 0) return;
  const isRejected = new Set(rejected);
  proposal.waiters = proposal.waiters.filter((waiter) => !isRejected.has(waiter));
  rejectAll(rejected, notAttempted);
}

function notAttempted(): QedError {
  return new QedError('not-attempted', 'cannot append: an earlier request of the same tenant has failed', {
    hint: 'Nothing was logged. Retry that request first.',
  });
}

function hasTooManyLabels({ request, labels }: Waiter): boolean {
  return request.kind === undefined && labels === Infinity;
}

function tooManyLabels(): QedError {
  return new QedError(
    'batch-too-large',
    `the request has more than ${REQUEST_LABELS_MAX} labels or ${DISTINCT_LABELS_MAX} distinct ones, including those that label rules derive`,
    { hint: 'Send fewer events at once.' },
  );
}

function notSubmittedError({ waitMs }: ProposerLimits, routeId: string | undefined): QedError {
  const seconds = waitMs / 1000;
  return routeId === undefined
    ? new QedError('no-leader', `the cluster has no leader, and the request has waited for ${seconds} s`, {
        hint: 'Nothing was logged. Try again later.',
      })
    : new QedError('busy', `the request timed out in the append queue after ${seconds} s`, {
        hint: 'Try again later.',
      });
}

function unknownOutcome(reason: string, cause?: QedError): QedError {
  return new QedError('outcome-unknown', `the record was proposed, but its outcome is unknown: ${reason}`, {
    hint: 'It may still be appended. Retry with the same idempotency key, or check whether the event is in the log.',
    cause,
  });
}
