// The loop of `qed feed`: performs the actions of the schedule, for one feed or for a list.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { logThrottled, withHint, type Logger } from '../../core/base/logger.ts';
import { createNotifier } from '../../core/base/notifier.ts';
import { repeat } from '../../core/base/sleep.ts';
import { QuietLogError } from '../../core/verify/live/accept-snapshot.ts';
import { unparseableAs } from '../../core/verify/live/unparseable.ts';
import { BatchEncoder } from './batch-encoder.ts';
import { BATCH_ITEMS_MAX } from './batches.ts';
import { type FeedEntry, type FeedList } from './list.ts';
import { type Ask } from './names/route.ts';
import { type Poster } from './post.ts';
import { Schedule, type Action, type Send, type Thinning } from './schedule.ts';
import { type Feed, type Outcome } from './schedule/feed.ts';
import { type Trouble } from './schedule/trouble.ts';
import { type Candidate, type Source, type Watched } from './source.ts';
import { type PositionStore } from './state-file.ts';
import { describeFeed, describeInvalid, type FeedStatus } from './status.ts';

const MIB = 1024 * 1024;
const LIMITS = {
  requestEvents: BATCH_ITEMS_MAX,
  catchUpReads: 3,
  batchBytes: 4 * MIB,
  laneBytes: 16 * MIB,
  reserveBytes: 8 * MIB,
};
/** The resolution of the schedule's delays. */
const TICK_MS = 100;
/** How often `runOnce` tries a destination whose failure may pass. */
const ONCE_ATTEMPTS = 6;
const LOSS_HINT = 'The feed needs no action. Destinations may get an event again, under another version.';

export interface DaemonOptions<E> {
  readonly source: Source<E>;
  readonly store: PositionStore;
  /** Returns the same object for as long as the list is unchanged. */
  readonly readList: (signal: AbortSignal) => Promise<FeedList<E>>;
  readonly post: Poster['post'];
  readonly askNames?: Ask | undefined;
  /**
   * True if the destination is the operator's. The failures of a customer's destination affect no
   * health check, and their text, which can name the customer, is not logged.
   */
  readonly ownsDestination: boolean;
  readonly logger: Logger;
  /** Ends the run, and the requests of the source. The daemon aborts it when it ends by itself. */
  readonly stop: AbortController;
}

export interface DaemonStatus {
  /** The verified size of the log, once it has responded. */
  readonly size: number | undefined;
  readonly list: { readonly readAt: number | undefined; readonly error: QedError | undefined };
  readonly violation: QedError | undefined;
  /** Set while the log's last event exceeds the maximum age, which is not a problem. */
  readonly quiet: QedError | undefined;
  /** The oldest problem that the operator has to solve. */
  readonly problem: (Problem & { readonly source: ProblemSource }) | undefined;
  /** A fault of the provider that holds back only the tenants whose data causes it. */
  readonly warning: QedError | undefined;
  readonly delivered: number;
  readonly failures: number;
}

export type ProblemSource = 'log' | 'cosignatures' | 'state' | 'list' | 'events' | 'delivery';

type Problem = Pick<Trouble<QedError>, 'cause' | 'since'>;

export interface Daemon {
  /** Delivers until it is stopped, and waits out every failure. */
  readonly run: (listEveryMs: number) => Promise<void>;
  /** Delivers what the log has now. Resolves only if every feed has done so. */
  readonly runOnce: () => Promise<void>;
  readonly status: () => DaemonStatus;
  /** Describes all feeds, or the one with this name. */
  readonly feeds: (name?: string) => readonly FeedStatus[];
}

export class FeedDaemon<E extends FeedEntry> implements Daemon {
  readonly #options: DaemonOptions<E>;
  readonly #schedule: Schedule<E, Candidate>;
  readonly #encoder: BatchEncoder;
  readonly #changed = createNotifier();
  readonly #requests = new Map<Feed<E, Candidate>, AbortController>();
  /** The checkpoint that each destination has received last. */
  readonly #checkpoints = new WeakMap<E, string | undefined>();
  readonly #counts = { delivered: 0, failures: 0 };
  #list: FeedList<E> = { valid: [], invalid: [] };
  #listReadAt: number | undefined;
  #listProblem: Problem | undefined;
  #quiet: QedError | undefined;
  /** `runOnce` throws its errors instead of logging them. */
  #isOnce = false;

  constructor(options: DaemonOptions<E>) {
    this.#options = options;
    this.#encoder = new BatchEncoder(options.askNames);
    const limits = { ...LIMITS, pageVersions: options.source.pageVersions };
    this.#schedule = new Schedule(options.store.saved, limits, Math.random);
  }

  async run(listEveryMs: number): Promise<void> {
    const stopReading = repeat(listEveryMs, (signal) => this.#readList(signal));
    await this.#loop(() => false).finally(stopReading);
  }

  async runOnce(): Promise<void> {
    this.#isOnce = true;
    await this.#readList(this.#options.stop.signal);
    if (this.#listProblem) throw this.#listProblem.cause;
    const schedule = this.#schedule;
    schedule.flush();
    const failure = () => schedule.violation ?? (schedule.logTrouble ?? schedule.saveTrouble)?.cause;
    const isEarly = (feed: Feed<E, Candidate>) => feed.awaitsStart(schedule.size, Date.now());
    const unfinished = () =>
      [...schedule.feeds.values()].filter((feed) => (feed.next ?? -1) < schedule.size! || isEarly(feed));
    await this.#loop(
      () =>
        failure() !== undefined ||
        (schedule.size !== undefined && unfinished().every((feed) => isEarly(feed) || isStuck(feed))),
    );
    const error = failure() ?? unfinished().find(({ unreadable }) => unreadable)?.unreadable?.cause;
    if (error) throw error;
    const failed = unfinished().length + this.#list.invalid.length;
    if (failed === 0) return;
    const { problem, warning } = this.status();
    throw (
      problem?.cause ??
      warning ??
      new QedError(
        'server-failed',
        `${failed} of ${this.feeds().length} feeds could not deliver their events`,
      )
    );
  }

  status(): DaemonStatus {
    const { size, violation, logTrouble, ageTrouble, saveTrouble, feeds } = this.#schedule;
    const isIsolated = ({ refused }: Feed<E, Candidate>) =>
      refused?.cause.dependsOnData === true && !this.#options.ownsDestination;
    const first = [...feeds.values()].find(isIsolated);
    const warning = first && this.#operatorsRefusal(first)?.cause;
    const from = (source: ProblemSource, one: Problem | undefined) =>
      one && { source, cause: one.cause, since: one.since };
    const ofFeeds = [...feeds.values()].map(
      (feed) =>
        from('events', feed.unreadable) ??
        (isIsolated(feed) ? undefined : from('delivery', this.#operatorsRefusal(feed))),
    );
    const [problem] = [
      from('log', logTrouble),
      from('cosignatures', ageTrouble),
      from('state', saveTrouble),
      from('list', this.#listProblem),
      ...ofFeeds,
    ]
      .filter((one) => one !== undefined)
      .sort((one, other) => one.since - other.since);
    const list = { readAt: this.#listReadAt, error: this.#listProblem?.cause };
    return { size, list, violation, quiet: this.#quiet, problem, warning, ...this.#counts };
  }

  feeds(name?: string): readonly FeedStatus[] {
    const isWanted = (entry: { readonly name: string }) => name === undefined || entry.name === name;
    const running = [...this.#schedule.feeds.values()].filter(({ entry }) => isWanted(entry));
    return [
      ...running.map((feed) => describeFeed(feed, this.#schedule, Date.now())),
      ...this.#list.invalid.filter(isWanted).map((entry) => describeInvalid(entry, this.#listReadAt!)),
    ];
  }

  async #loop(isDone: () => boolean): Promise<void> {
    const { stop, store } = this.#options;
    const running = new Set<Promise<void>>();
    const ticker = setInterval(this.#changed.notify, TICK_MS);
    while (!stop.signal.aborted && !isDone()) {
      for (const action of this.#schedule.plan(Date.now())) {
        if (this.#isOnce && action.kind === 'watch' && this.#schedule.size !== undefined) continue;
        const task = (action.kind === 'send' ? this.#send(action) : this.#perform(action)).then(() => {
          running.delete(task);
          this.#changed.notify();
        });
        running.add(task);
      }
      await this.#changed.next(stop.signal);
      // One plan then serves all results of this turn of the event loop.
      await nextTurn();
    }
    clearInterval(ticker);
    stop.abort();
    this.#cancelRequests(() => true);
    await Promise.all(running);
    await store.save(this.#schedule.positions());
  }

  async #readList(signal: AbortSignal): Promise<void> {
    try {
      const list = await this.#options.readList(signal);
      const present = this.#listReadAt === undefined ? this.#fallbackFor(list) : undefined;
      this.#listReadAt = Date.now();
      this.#listProblem = undefined;
      if (list !== this.#list) this.#apply(list, present);
    } catch (error) {
      this.#listProblem = { cause: toQedError(error), since: this.#listProblem?.since ?? Date.now() };
      this.#log('the feeds stay as they are', this.#listProblem.cause);
    }
  }

  /** A feed that has lost its position would skip to the end, past what the relay has repeated. */
  #fallbackFor({ valid }: FeedList<E>): number | undefined {
    const { store, logger } = this.#options;
    const feeds = valid.filter(({ start }) => start === 'now').length;
    if (store.fallback !== undefined && feeds > 0)
      logger.warn(
        { feeds, version: store.fallback },
        'the state directory has no saved positions, so feeds that start "now" begin at the cut of the last recovery. If one was behind then, set its start to an earlier time',
      );
    return store.fallback;
  }

  #apply(list: FeedList<E>, present: number | undefined): void {
    const { valid, invalid } = (this.#list = list);
    const kept = new Set(invalid.map(({ id }) => id));
    this.#schedule.setEntries(valid, (id) => kept.has(id) || kept.has(undefined), Date.now(), present);
    this.#cancelRequests((feed) => this.#schedule.feeds.get(feed.entry.id) !== feed);
    this.#changed.notify();
    if (this.#options.ownsDestination || this.#isOnce) return;
    const level = invalid.length > 0 ? 'warn' : 'info';
    this.#options.logger[level]({ valid: valid.length, invalid: invalid.length }, 'read a new list of feeds');
  }

  async #perform(action: Exclude<Action<E, Candidate>, Send<E, Candidate>>): Promise<void> {
    const { source, store, stop } = this.#options;
    const schedule = this.#schedule;
    try {
      if (action.kind === 'watch') this.#watched(await source.watch(action.beyond));
      else if (action.kind === 'locate') schedule.located(action, await source.locate(action.time));
      else if (action.kind === 'save') await store.save(action.positions).then(() => schedule.saved());
      else {
        const entries = action.feeds.map(({ entry }) => entry);
        schedule.received(action, await source.read(action.from, action.end, entries), Date.now());
        for (const { unreadable } of action.feeds)
          if (unreadable) this.#log('a feed is paused', unreadable.cause);
      }
    } catch (caught) {
      const error = this.#isOnce ? toQedError(caught) : unparseableAs('server-failed', toQedError(caught));
      if (stop.signal.aborted && error.kind !== 'verification') return;
      schedule.failed(action, error, Date.now());
      if (schedule.violation) this.#cancelRequests(() => true);
      this.#logFailure(error);
    }
  }

  #logFailure(error: QedError): void {
    if (this.#schedule.violation) this.#log('delivery has stopped until a restart', error);
    else if (error.code === 'history-lost')
      this.#log(
        'delivery continues from the cut',
        new QedError(error.code, error.message, { hint: LOSS_HINT }),
      );
    else if (error.code === 'trust-outdated')
      this.#log('delivery is paused until a restart with the new trust file', error);
    else this.#log('delivery is paused', error);
  }

  #watched({ size, ageError }: Watched): void {
    // `runOnce` claims to deliver all that the log has now, which an old snapshot cannot show.
    if (ageError && this.#isOnce) throw ageError;
    const quiet = ageError instanceof QuietLogError ? ageError : undefined;
    const problem = quiet ? undefined : ageError;
    if (quiet && !this.#quiet) this.#log('waiting for the next event', quiet);
    if (problem) this.#log('waiting for new cosignatures', problem);
    this.#quiet = quiet;
    this.#schedule.watched(size, Date.now(), problem);
  }

  async #send(action: Send<E, Candidate>): Promise<void> {
    const { feed } = action;
    const request = new AbortController();
    this.#requests.set(feed, request);
    const outcome = await this.#deliver(action, request.signal).catch((error: unknown): Outcome => {
      this.#log('a feed cannot encode an event', toQedError(error));
      return { done: 0, sent: 0, refusal: { kind: 'permanent', message: 'An event could not be encoded' } };
    });
    this.#requests.delete(feed);
    if (request.signal.aborted) return;
    this.#schedule.answered(action, outcome, Date.now());
    if ('misses' in outcome) return;
    if (!outcome.refusal) this.#counts.delivered += outcome.sent;
    else this.#counts.failures++;
    if (!feed.refused || this.#isOnce) return;
    const { logger } = this.#options;
    const problem = this.#operatorsRefusal(feed);
    if (problem) this.#log('retrying', problem.cause);
    else
      logThrottled(logger, 'warn', 'a destination has failed, and is retried; GET /feeds says which and why');
  }

  async #deliver(
    { feed: { entry }, items, freshUntil, isEarly }: Send<E, Candidate>,
    signal: AbortSignal,
  ): Promise<Outcome | Thinning<Candidate>> {
    const { post, ownsDestination, logger } = this.#options;
    // Each object of a bucket can be verified without the others.
    const delivered = entry.pace === 'bucket' ? undefined : this.#checkpoints.get(entry);
    const batch = await this.#encoder.encode(entry, { items, freshUntil, isEarly, delivered }, signal);
    if (batch.misses) return { misses: batch.misses };
    if (batch.refusal) return { done: batch.skipped, sent: 0, refusal: batch.refusal };
    const sent = batch.events.length;
    const { refusal, warning } =
      sent > 0 && !signal.aborted ? await post(entry.destination, { ...batch, freshUntil }, signal) : {};
    if (refusal) return { done: batch.skipped, sent, refusal };
    if (warning !== undefined && ownsDestination) logThrottled(logger, 'warn', warning);
    this.#checkpoints.set(entry, batch.checkpoint);
    return { done: batch.covered, sent };
  }

  /** The feed's refusal, if it is the operator who has to solve it. */
  #operatorsRefusal({ refused, next }: Feed<E, Candidate>): Problem | undefined {
    const { ownsDestination } = this.#options;
    if (!refused || !(ownsDestination || refused.cause.kind === 'provider')) return undefined;
    // Without a version, the feeds of a list share one throttled line of the process log.
    const events = ownsDestination ? `the events from version ${next}` : 'events';
    const message = `cannot deliver ${events}. ${refused.cause.message}`;
    return { cause: new QedError('server-failed', message), since: refused.since };
  }

  #cancelRequests(isObsolete: (feed: Feed<E, Candidate>) => boolean): void {
    for (const [feed, request] of this.#requests) if (isObsolete(feed)) request.abort();
  }

  #log(state: string, error: QedError): void {
    const { logger, stop } = this.#options;
    if (this.#isOnce || stop.signal.aborted) return;
    logThrottled(logger, error.kind === 'unavailable' ? 'warn' : 'error', `${state}: ${withHint(error)}`);
  }
}

function isStuck({ refused, unreadable, batch }: Feed<FeedEntry, Candidate>): boolean {
  if (unreadable) return batch.length === 0;
  return refused !== undefined && (refused.cause.kind === 'permanent' || refused.attempts >= ONCE_ATTEMPTS);
}

function toQedError(error: unknown): QedError {
  return error instanceof QedError ? error : new QedError('bug', reasonOf(error), { cause: error });
}
