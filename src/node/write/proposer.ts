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
import type { Clock } from '../../base/clock.ts';
import { type Engine } from '../../consensus/engine.ts';
import { QedError } from '../../base/errors.ts';
import { dueAt, initialRetryState, afterRejected, afterAccepted, type RetryState } from './proposal-retry.ts';
import { type QueueLimits, type Weight, RequestQueue, shiftWhile } from './request-queue.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { labelCountOf } from '../../state/request-codec.ts';
import { REQUEST_LABELS_MAX, DISTINCT_LABELS_MAX } from '../../protocol/limits.ts';

export type AddRequest = AppendRequest;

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
  readonly admit?: ((requests: readonly AddRequest[]) => Promise<void>) | undefined;
  /** The labels of a client request, or Infinity to reject it. Default: its given labels. */
  readonly countLabels?: ((request: AddRequest) => number) | undefined;
  readonly makeRecord: (requests: readonly AddRequest[]) => ProposedRecord;
  /**
   * Why no record can be made now, for example during a catch-up. Callers get this error at once.
   */
  readonly proposalError: () => QedError | undefined;
  /** Called when a request arrives while no record is in flight. */
  readonly onBusy?: () => void;
  /** Called when a record was applied. `seconds` is the time since it was first submitted. */
  readonly onRecord?: (record: { readonly events: number; readonly seconds: number }) => void;
}

/** Each request settles exactly once, within `waitMs`. */
export interface Proposer {
  readonly add: (request: AddRequest) => Promise<Added>;
  /** True if no request is queued or in flight. */
  readonly isIdle: () => boolean;
  readonly waitingEvents: number;
  readonly waitingBytes: number;
  /** Call this after the state has changed. */
  readonly applied: () => void;
  /** Call when the state machine has failed. Rejects all further requests. */
  readonly fail: (error: QedError) => void;
  /** Rejects new requests, and resolves when the pending ones have settled. */
  readonly close: () => Promise<void>;
}

export const proposerLimits: ProposerLimits = {
  eventsMax: 100_000,
  bytesMax: 64 * 1024 * 1024,
  waitMs: 10_000,
};

interface Waiter extends Weight {
  readonly request: AddRequest;
  /** Counted when it is first considered for a record, so the queue holds no derived labels. */
  labels: number | undefined;
  readonly deadline: number;
  readonly resolve: (added: Added) => void;
  readonly reject: (error: unknown) => void;
}

/** The in-flight or next proposal. */
interface Proposal {
  /** Unsettled requests, earliest deadline first. A suffix of `requests`. */
  readonly waiters: Waiter[];
  requests: readonly AddRequest[];
  isAdmitted: boolean;
  /** Undefined until the engine accepts it. */
  record: ProposedRecord | undefined;
  submittedAt: number;
  retry: RetryState;
}

export function createProposer(options: ProposerOptions): Proposer {
  const { engine, state, clock, limits, admit, makeRecord, onRecord, countLabels = labelCountOf } = options;
  const queue = new RequestQueue<Waiter>(limits);
  let inFlight: Proposal | undefined;
  /** True if no other record preceded the last proposal, so speculation is likely to pay off. */
  let isNextLikely = true;
  let isGathering = false;
  let failure: QedError | undefined;
  let closing: Promise<void> | undefined;
  let closed: (() => void) | undefined;
  let timerAt = Infinity;
  let cancelTimer = (): void => undefined;
  // Delayed, because the engine may call back while `submit` is still running.
  const stopListening = engine.onChange(() => clock.soon(() => advance()));

  function add(request: AddRequest): Promise<Added> {
    if (failure) return Promise.reject(failure);
    if (closing) return Promise.reject(new QedError('store-closed', 'cannot append: the node is stopping'));
    return new Promise((resolve, reject) => {
      const deadline = clock.now() + limits.waitMs;
      const events = entryCountOf(request);
      // A system event is alone in its record.
      const labels = request.kind === undefined ? undefined : Infinity;
      const bytes = requestBytes(request);
      const waiter: Waiter = {
        request,
        writer: request.writer,
        events,
        bytes,
        labels,
        deadline,
        resolve,
        reject,
      };
      if (!queue.offer(waiter)) {
        reject(
          new QedError('busy', `the append queue is full (${queue.events} events)`, {
            hint: 'Try again soon.',
          }),
        );
        return;
      }
      if (!request.tenants) state.prefetch?.(request.eventDigests);
      scheduleAt(deadline);
      if (inFlight) return;
      options.onBusy?.();
      gather(1);
    });
  }

  /** Makes a record after this many turns of the event loop. */
  function gather(turns: 1 | 2): void {
    if (isGathering) return;
    isGathering = true;
    if (turns === 1) clock.soon(endGathering);
    else clock.soon(() => clock.soon(endGathering));
  }

  function endGathering(): void {
    isGathering = false;
    advance(true);
  }

  /** Advances the proposer. Called on every state change, engine change and timer. */
  function advance(isGathered = false): void {
    if (inFlight || queue.length > 0) {
      const now = clock.now();
      const { routeId, failure: engineFailure } = engine.status();
      const rejection = failure ?? engineFailure ?? options.proposalError();
      if (rejection || firstDeadline() <= now) rejectLate(now, routeId, rejection);
      if (isGathered && !inFlight && queue.length > 0 && routeId !== undefined) inFlight = begin();
      if (
        inFlight?.isAdmitted &&
        inFlight.waiters.length > 0 &&
        routeId !== undefined &&
        dueAt(inFlight.retry, routeId) <= now
      )
        submit(inFlight, routeId, now);
      if (inFlight?.isAdmitted && inFlight.waiters.length === 0) {
        inFlight = undefined;
        if (queue.length > 0) gather(2);
      }
      if (!inFlight && queue.length > 0 && routeId !== undefined) gather(1);
      if (inFlight?.isAdmitted) scheduleAt(dueAt(inFlight.retry, routeId));
      scheduleAt(firstDeadline());
    }
    if (closed && !inFlight && queue.length === 0) {
      cancelTimer();
      stopListening();
      closed();
    }
  }

  function firstDeadline(): number {
    return Math.min(inFlight?.waiters[0]?.deadline ?? Infinity, queue.first?.deadline ?? Infinity);
  }

  /** One timer serves all deadlines. It may fire early, but never late. */
  function scheduleAt(time: number): void {
    if (time >= timerAt) return;
    cancelTimer();
    timerAt = time;
    cancelTimer = clock.after(time - clock.now(), () => {
      timerAt = Infinity;
      advance();
    });
  }

  /** Rejects requests whose deadline has passed, and all that can no longer be logged. */
  function rejectLate(now: number, routeId: string | undefined, rejection: QedError | undefined): void {
    const last = rejection ? Infinity : now;
    const neverLogged = (): QedError => rejection ?? notSubmittedError(limits, routeId);
    if (inFlight?.record)
      rejectAll(takeLate(inFlight.waiters, failure ? Infinity : now), () =>
        unknownOutcome(failure?.message ?? `timed out after ${limits.waitMs / 1000} s`, failure),
      );
    else if (inFlight) rejectAll(takeLate(inFlight.waiters, last), neverLogged);
    rejectAll(
      queue.takeWhile(({ deadline }) => deadline <= last),
      neverLogged,
    );
  }

  function begin(): Proposal {
    const waiters = queue.takeRecord((waiter) => (waiter.labels ??= countLabels(waiter.request)));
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
    if (!isAdmitted) void awaitAdmission(next, admit(requests));
    return next;
  }

  async function awaitAdmission(next: Proposal, admission: Promise<void>): Promise<void> {
    try {
      await admission;
    } catch (error) {
      rejectAll(next.waiters.splice(0), () => error);
    }
    next.isAdmitted = true;
    advance();
  }

  function submit(proposal: Proposal, routeId: string, now: number): void {
    let { record } = proposal;
    if (!record) {
      proposal.requests = proposal.waiters.map(requestOf);
      try {
        record = makeRecord(proposal.requests);
      } catch (error) {
        rejectAll(proposal.waiters.splice(0), () => error);
        return;
      }
    }
    const isTaken = engine.submit(record.payload);
    proposal.retry = (isTaken ? afterAccepted : afterRejected)(proposal.retry, routeId, now);
    if (proposal.record || !isTaken) return;
    proposal.record = record;
    proposal.submittedAt = now;
    const { payload } = record;
    // Overlap the computation with fsync and replication.
    if (isNextLikely) clock.soon(() => state.prepare(payload));
  }

  function resolveIfApplied({ record, requests, waiters, submittedAt }: Proposal): void {
    if (!record) return;
    const applied = state.find(record.id, requests);
    if (applied) {
      const { outcomes, snapshot } = applied;
      isNextLikely = state.count === record.since + 1;
      let at = requests.length - waiters.length;
      for (const { resolve } of waiters.splice(0)) resolve(addedOf(outcomes[at++]!, snapshot.version));
      onRecord?.({ events: eventsOf(requests), seconds: (clock.now() - submittedAt) / 1000 });
    } else if (state.isLate(record.since))
      rejectAll(waiters.splice(0), () => unknownOutcome('the proposal expired'));
  }

  return {
    add,
    isIdle: () => !inFlight && queue.length === 0,
    get waitingEvents() {
      return queue.events;
    },
    get waitingBytes() {
      return queue.bytes;
    },
    applied() {
      if (inFlight) resolveIfApplied(inFlight);
      advance();
    },
    fail(error: QedError) {
      failure ??= error;
      advance();
    },
    close: (): Promise<void> =>
      (closing ??= new Promise((resolve) => {
        closed = resolve;
        advance();
      })),
  };
}

const requestOf = ({ request }: Waiter): AddRequest => request;

function eventsOf(requests: readonly AddRequest[]): number {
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

/** All share one error, because creating it takes longer than everything else here. */
function rejectAll(waiters: readonly Waiter[], makeError: () => unknown): void {
  if (waiters.length === 0) return;
  const error = makeError();
  for (const { reject } of waiters) reject(error);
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
