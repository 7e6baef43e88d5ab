// The relay's loop: delivers batches from the outbox, and waits out failures on either side. All
// durable state is in the outbox, so any number of relays can run, and stop at any moment.
//
// The rows of failed requests have a loop of their own, and neither loop waits for a slow batch. So
// the whole relay backs off only for a failure that concerns all tenants.
import { type QedError } from '../../core/base/errors.ts';
import { logThrottled, withHint, type Logger } from '../../core/base/logger.ts';
import { backoffMs } from '../../core/base/retry.ts';
import { repeat, stopAll, sleep } from '../../core/base/sleep.ts';
import { RULE_LABELS_MAX } from '../../core/protocol/label-rules/derive.ts';
import { unparseableAs } from '../../core/verify/live/unparseable.ts';
import { deliverBatch, isViolation, toQedError, type BatchOptions, type BatchResult } from './delivery.ts';
import { createLogClient, createNodeCheck, type Connection, type LogClient } from './log-client.ts';
import { type Backlog, type Outbox } from './outbox.ts';

/** The relay polls, because NOTIFY serializes commits, and LISTEN fails behind a pooler. */
const POLL_MS = 200;
/** How often the trust file, the log and the backlog are read, even without events. */
const CHECK_MS = 5_000;
const BACKOFF = { initialMs: 100, maxMs: 5_000 };
/** The pause after retries that all failed. It limits the load on a log that cannot write. */
const RETRY_PAUSE_MS = 1_000;
/** How many batches each loop has in progress, which bounds the relay's memory and requests. */
const BATCHES_MAX = 4;
const UNINDEXED_WARNING =
  'an event is logged, but label rules could not index it, so the histories of its objects lack it. ' +
  `Record a bulk action as several events, each with at most ${RULE_LABELS_MAX} targets`;

export interface RelayOptions {
  readonly outbox: Outbox;
  readonly connection: Connection;
  /** Returns the current text of the trust file. Undefined trusts the key that the node reports. */
  readonly readTrust: (() => string) | undefined;
  readonly logger: Logger;
}

export interface RelayStatus {
  /** False until both the database and the log have responded. */
  readonly hasConnected: boolean;
  /** Why delivery is failing, and for how long it has been. */
  readonly failure: { readonly error: QedError; readonly seconds: number } | undefined;
  /** Events that this process has appended. */
  readonly appended: number;
  /** The latest measurement of the whole outbox. */
  readonly backlog: Backlog | undefined;
  /** For how long measurements have been failing; 0 if the latest has succeeded. */
  readonly unmeasuredSeconds: number;
}

/** The client for one trust file, and the error that has stopped its delivery. */
interface Log {
  readonly trust: string;
  readonly client: LogClient;
  violation?: QedError;
}

interface Failure {
  readonly error: QedError;
  readonly since: number;
}

const classify = (caught: unknown): QedError => unparseableAs('server-failed', toQedError(caught));

function noteViolation(log: Log, caught: unknown): void {
  const error = classify(caught);
  if (isViolation(error)) log.violation = error;
}

/**
 * Repeats `step`, which returns the delay before the next, and never rejects. A step that calls
 * `onSlow` goes on beside the next ones. The returned function stops, and awaits all steps.
 */
function repeatOverlapping(step: (onSlow: () => void) => Promise<number>): () => Promise<void> {
  const running = new Set<Promise<void>>();
  const stop = repeat(0, async (signal) => {
    const delay = Promise.withResolvers<number>();
    const run = step(() => delay.resolve(0))
      .then(delay.resolve)
      .finally(() => running.delete(run));
    running.add(run);
    await sleep(await delay.promise, signal);
    if (running.size >= BATCHES_MAX) await Promise.race(running);
  });
  return async () => {
    await stop();
    await Promise.all(running);
  };
}

/** Runs from its construction until `stop`. */
export class Relay {
  readonly #options: RelayOptions;
  readonly #checkNode: () => Promise<string>;
  readonly #loops: readonly (() => Promise<void>)[];
  #log: Log | undefined;
  #checkedAt = 0;
  /** A failure that stops the delivery for all tenants. */
  #failure: (Failure & { readonly retries: number }) | undefined;
  /** A failure of some tenants' requests. It ends when a retry succeeds, or no row needs one. */
  #tenantFailure: Failure | undefined;
  #hasConnected = false;
  #appended = 0;
  #backlog: Backlog | undefined;
  #unmeasuredSince: number | undefined;

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#checkNode = createNodeCheck(options.connection);
    this.#loops = [
      repeatOverlapping((onSlow) => this.#step(onSlow)),
      repeatOverlapping((onSlow) => this.#retry(onSlow)),
      repeat(CHECK_MS, () => this.#measure()),
    ];
  }

  status(): RelayStatus {
    const now = this.#options.connection.now();
    const current = this.#failure ?? this.#tenantFailure;
    const failure = current && { error: current.error, seconds: (now - current.since) / 1000 };
    return {
      hasConnected: this.#hasConnected,
      failure,
      appended: this.#appended,
      backlog: this.#backlog,
      unmeasuredSeconds: (now - (this.#unmeasuredSince ?? now)) / 1000,
    };
  }

  /** Finishes the current batches, so that their rows need not wait for their lease to end. */
  async stop(): Promise<void> {
    await stopAll(this.#loops);
  }

  /** Delivers an ordinary batch. Returns the delay before the next. */
  async #step(onSlow: () => void): Promise<number> {
    const { connection, logger } = this.#options;
    const startedAt = connection.now();
    try {
      const log = await this.#connect();
      const { claimed, appended, failure, hasLookupFailed } = await this.#deliver(log, { onSlow });
      if (log.violation) throw log.violation;
      if (failure && hasLookupFailed) throw failure;
      if (failure) this.#tenantFailure = this.#report(failure, this.#tenantFailure?.since ?? startedAt);
      else if (this.#failure) logger.info('delivery resumed');
      this.#failure = undefined;
      this.#hasConnected = true;
      return claimed === 0 || (failure && appended === 0) ? POLL_MS : 0;
    } catch (caught) {
      const { since = startedAt, retries = 0 } = this.#failure ?? {};
      this.#failure = { ...this.#report(caught, since), retries: retries + 1 };
      return backoffMs(retries, BACKOFF, Math.random);
    }
  }

  /** Delivers the rows of failed requests, while the log is usable. Returns the next delay. */
  async #retry(onSlow: () => void): Promise<number> {
    const { connection, logger } = this.#options;
    const log = this.#log;
    if (!log || log.violation || this.#failure) return POLL_MS;
    const startedAt = connection.now();
    try {
      const { claimed, appended, failure } = await this.#deliver(log, { isRetry: true, onSlow });
      if (claimed === 0) return POLL_MS;
      if (failure) {
        this.#tenantFailure = this.#report(failure, this.#tenantFailure?.since ?? startedAt);
        return appended === 0 ? RETRY_PAUSE_MS : 0;
      }
      if (this.#tenantFailure) logger.info('delivery resumed');
      this.#tenantFailure = undefined;
      return 0;
    } catch (caught) {
      this.#tenantFailure = this.#report(caught, this.#tenantFailure?.since ?? startedAt);
      return RETRY_PAUSE_MS;
    }
  }

  /** Logs an error, and returns the failure that it causes or continues. */
  #report(caught: unknown, since: number): Failure {
    const error = classify(caught);
    const state = this.#log?.violation
      ? 'delivery has stopped until a restart or a new trust file'
      : 'cannot deliver events';
    const level = error.kind === 'unavailable' ? 'warn' : 'error';
    logThrottled(this.#options.logger, level, `${state}: ${withHint(error)}`);
    return { error, since };
  }

  /** Returns a client for a log that has responded recently, so that an outage claims no rows. */
  async #connect(): Promise<Log> {
    const { connection, readTrust } = this.#options;
    const isFresh = !this.#failure && connection.now() - this.#checkedAt < CHECK_MS;
    if (this.#log && !this.#log.violation && isFresh) return this.#log;
    const vkey = await this.#checkNode();
    const trust = readTrust?.() ?? vkey;
    // A new client has no verified head. Lookups find out which events a recovery has lost.
    if (this.#log?.trust !== trust) this.#log = { trust, client: createLogClient(connection, trust) };
    const log = this.#log;
    if (log.violation) throw log.violation;
    // Fails for another origin, or a revoked API key.
    await log.client.archivedSize().catch((error: unknown) => {
      noteViolation(log, error);
      throw error;
    });
    this.#checkedAt = connection.now();
    return log;
  }

  async #deliver(log: Log, options: BatchOptions): Promise<BatchResult> {
    const { outbox, logger } = this.#options;
    const batch = await deliverBatch(outbox, log.client, options);
    this.#appended += batch.appended;
    if (batch.failure) noteViolation(log, batch.failure);
    for (const event of batch.unindexed) logger.warn(event, UNINDEXED_WARNING);
    if (batch.rejection)
      logThrottled(logger, 'error', 'the log rejected an event; it stays in qed.outbox', batch.rejection);
    return batch;
  }

  async #measure(): Promise<void> {
    try {
      const failure = this.#tenantFailure;
      this.#backlog = await this.#options.outbox.backlog();
      // Another relay has delivered the rows, or an operator has deleted them.
      if (this.#backlog.retrying === 0 && this.#tenantFailure === failure) this.#tenantFailure = undefined;
      this.#unmeasuredSince = undefined;
    } catch (error) {
      this.#unmeasuredSince ??= this.#options.connection.now();
      logThrottled(this.#options.logger, 'warn', 'cannot measure the backlog', error);
    }
  }
}
