// The relay's loop: delivers batches from the outbox, and waits out failures on either side. All
// durable state is in the outbox, so any number of relays can run, and stop at any moment.
import { type QedError } from '../../core/base/errors.ts';
import { logThrottled, withHint, type Logger } from '../../core/base/logger.ts';
import { backoffMs } from '../../core/base/retry.ts';
import { repeat, stopAll, sleep } from '../../core/base/sleep.ts';
import { RULE_LABELS_MAX } from '../../core/protocol/label-rules/derive.ts';
import { unparseableAs } from '../../core/verify/live/unparseable.ts';
import { deliverBatch, isViolation, toQedError } from './delivery.ts';
import { createLogClient, createNodeCheck, type Connection, type LogClient } from './log-client.ts';
import { type Backlog, type Outbox } from './outbox.ts';

/** The relay polls, because NOTIFY serializes commits, and LISTEN fails behind a pooler. */
const POLL_MS = 200;
/** How often the trust file, the log and the backlog are read, even without events. */
const CHECK_MS = 5_000;
const BACKOFF = { initialMs: 100, maxMs: 5_000 };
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

/** Runs from its construction until `stop`. */
export class Relay {
  readonly #options: RelayOptions;
  readonly #checkNode: () => Promise<string>;
  readonly #loops: readonly (() => Promise<void>)[];
  /** The client for the current trust file, and the error that has stopped its delivery. */
  #log: { readonly trust: string; readonly client: LogClient; violation?: QedError } | undefined;
  #checkedAt = 0;
  #failure: { readonly error: QedError; readonly since: number; readonly retries: number } | undefined;
  #hasConnected = false;
  #appended = 0;
  #backlog: Backlog | undefined;
  #unmeasuredSince: number | undefined;

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#checkNode = createNodeCheck(options.connection);
    this.#loops = [
      repeat(0, async (signal) => sleep(await this.#step(), signal)),
      repeat(CHECK_MS, () => this.#measure()),
    ];
  }

  status(): RelayStatus {
    const now = this.#options.connection.now();
    const failure = this.#failure && {
      error: this.#failure.error,
      seconds: (now - this.#failure.since) / 1000,
    };
    return {
      hasConnected: this.#hasConnected,
      failure,
      appended: this.#appended,
      backlog: this.#backlog,
      unmeasuredSeconds: (now - (this.#unmeasuredSince ?? now)) / 1000,
    };
  }

  /** Finishes the current batch, so that its rows need not wait for their lease to end. */
  async stop(): Promise<void> {
    await stopAll(this.#loops);
  }

  /** Returns the delay before the next step. */
  async #step(): Promise<number> {
    const { connection, logger } = this.#options;
    const startedAt = connection.now();
    try {
      const claimed = await this.#deliver(await this.#connect());
      if (this.#failure) logger.info('delivery resumed');
      this.#failure = undefined;
      this.#hasConnected = true;
      return claimed === 0 ? POLL_MS : 0;
    } catch (caught) {
      const error = unparseableAs('server-failed', toQedError(caught));
      if (isViolation(error) && this.#log) this.#log.violation = error;
      const state = this.#log?.violation
        ? 'delivery has stopped until a restart or a new trust file'
        : 'cannot deliver events';
      logThrottled(logger, error.kind === 'unavailable' ? 'warn' : 'error', `${state}: ${withHint(error)}`);
      const { since = startedAt, retries = 0 } = this.#failure ?? {};
      this.#failure = { error, since, retries: retries + 1 };
      return backoffMs(retries, BACKOFF, Math.random);
    }
  }

  /** Returns a client for a log that has responded recently, so that an outage claims no rows. */
  async #connect(): Promise<LogClient> {
    const { connection, readTrust } = this.#options;
    if (this.#log && !this.#failure && connection.now() - this.#checkedAt < CHECK_MS) return this.#log.client;
    const vkey = await this.#checkNode();
    const trust = readTrust?.() ?? vkey;
    // A new client has no verified head. Lookups find out which events a recovery has lost.
    if (this.#log?.trust !== trust) this.#log = { trust, client: createLogClient(connection, trust) };
    const { client, violation } = this.#log;
    if (violation) throw violation;
    // Fails for another origin, or a revoked API key.
    await client.archivedSize();
    this.#checkedAt = connection.now();
    return client;
  }

  /** Returns the number of claimed rows. */
  async #deliver(log: LogClient): Promise<number> {
    const { outbox, logger } = this.#options;
    const batch = await deliverBatch(outbox, log);
    this.#appended += batch.appended;
    // A failure that lasts for one tenant must not slow down the backlog of the others.
    if (this.#failure && batch.appended > 0) this.#failure = { ...this.#failure, retries: 0 };
    for (const event of batch.unindexed) logger.warn(event, UNINDEXED_WARNING);
    if (batch.rejection)
      logThrottled(logger, 'error', 'the log rejected an event; it stays in qed.outbox', batch.rejection);
    if (batch.failure) throw batch.failure;
    return batch.claimed;
  }

  async #measure(): Promise<void> {
    try {
      this.#backlog = await this.#options.outbox.backlog();
      this.#unmeasuredSince = undefined;
    } catch (error) {
      this.#unmeasuredSince ??= this.#options.connection.now();
      logThrottled(this.#options.logger, 'warn', 'cannot measure the backlog', error);
    }
  }
}
