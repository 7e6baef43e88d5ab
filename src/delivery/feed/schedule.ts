// Decides what the feeds of one process read, send and save. It does no I/O: a driver performs the
// actions of `plan`, and reports each result.
//
// One shared read follows the end of the log, for all feeds that have got there. A feed that falls
// behind catches up with separate reads, a few at a time. No read waits for a destination, and each
// is for one page, so neither a hanging destination nor a long backlog keeps a slot from others.
import { type QedError } from '../../core/base/errors.ts';
import { isHeadUnconfirmed } from '../../core/verify/live/accept-snapshot.ts';
import { type Item } from './schedule/batch.ts';
import { Budget, type Lane, type Limits } from './schedule/budget.ts';
import { Feed, type Attempt, type Entry, type Outcome, type Slice } from './schedule/feed.ts';
import { isDue, nextTrouble, type Trouble } from './schedule/trouble.ts';

export { type Item } from './schedule/batch.ts';
export { EXPIRED, type Entry, type Outcome, type Refusal, type Slice, type Start } from './schedule/feed.ts';

/** The pause between checks of a growing log, which makes its events arrive in larger pages. */
const WATCH_MS = 200;
/** How long a position stays unsaved if no delivery waits for it. */
const SAVE_MS = 1_000;

export type Positions = ReadonlyMap<string, { readonly stream: string; readonly next: number }>;

export interface Page<E, I> {
  readonly end: number;
  /** The log time of the last event that was read. */
  readonly time: number | undefined;
  readonly sliceOf: (entry: E) => Slice<I>;
}

export interface Read<E extends Entry, I extends Item> {
  readonly kind: 'read';
  readonly from: number;
  readonly end: number;
  readonly feeds: readonly Feed<E, I>[];
  readonly isShared: boolean;
  readonly startedAt: number;
}

export interface Send<E extends Entry, I extends Item> extends Attempt<I> {
  readonly kind: 'send';
  readonly feed: Feed<E, I>;
}

/** The result of an early attempt, most of whose items do not match the query. */
export interface Thinning<I> {
  readonly misses: ReadonlySet<I>;
}

interface Locate<E extends Entry, I extends Item> {
  readonly kind: 'locate';
  readonly feed: Feed<E, I>;
  readonly time: Date;
}

export type Action<E extends Entry, I extends Item> =
  | Read<E, I>
  | Send<E, I>
  /** Get the log's verified size. With `beyond`, first wait a while for the log to exceed it. */
  | { readonly kind: 'watch'; readonly beyond: number | undefined }
  | Locate<E, I>
  | { readonly kind: 'save'; readonly positions: Positions };

export class Schedule<E extends Entry, I extends Item> {
  /** The verified size of the log. */
  size: number | undefined;
  /** Where the shared read continues. It reads every version after the first known size. */
  tip = 0;
  logTrouble: Trouble<QedError> | undefined;
  saveTrouble: Trouble<QedError> | undefined;
  /** The cosignatures exceed the maximum age. The events that they cover are still delivered. */
  ageTrouble: Trouble<QedError> | undefined;
  /** A failed verification, after which nothing is read or sent. */
  violation: QedError | undefined;

  readonly #limits: Limits;
  readonly #random: () => number;
  #feeds = new Map<string, Feed<E, I>>();
  /** The positions as of the latest list, which include those of invalid entries. */
  #kept: Positions;
  #isFollowing = false;
  #watchAt = 0;
  #isFlushing = false;
  /** The feeds that wait for the result of a read, or for their start to be located. */
  readonly #reading = new Set<Feed<E, I>>();
  /** The separate reads in progress, each with the lane of the feed that it was started for. */
  readonly #slots = new Map<Action<E, I>, Lane>();
  /** The number of the latest separate read of each account and feed. The lowest is next. */
  readonly #turns = { count: 0, accounts: new Map<string, number>(), feeds: new WeakMap<object, number>() };
  readonly #saves = { started: 0, finished: 0, isRunning: false, isNeeded: false, dueAt: 0 };

  constructor(saved: Positions, limits: Limits, random: () => number) {
    this.#kept = saved;
    this.#limits = limits;
    this.#random = random;
  }

  get feeds(): ReadonlyMap<string, Feed<E, I>> {
    return this.#feeds;
  }

  positions(): Positions {
    const positions = new Map(this.#kept);
    for (const [id, feed] of this.#feeds) {
      const { next } = feed;
      if (next === undefined) positions.delete(id);
      else positions.set(id, { stream: feed.entry.stream, next });
    }
    return positions;
  }

  /**
   * Runs exactly these entries from now on, and keeps only those other positions that `keeps`.
   * A new entry that starts "now" begins at the version `present`.
   */
  setEntries(entries: readonly E[], keeps: (id: string) => boolean, now: number, present = this.size): void {
    const positions = this.positions();
    const feedOf = (entry: E): Feed<E, I> => {
      const before = this.#feeds.get(entry.id);
      if (before?.entry.revision === entry.revision) return before;
      const position = positions.get(entry.id);
      const isContinued = position?.stream === entry.stream;
      const feed = new Feed(entry, isContinued ? before : undefined, this.#limits, this.#random, now);
      const first = isContinued ? position.next : entry.start === 'now' ? present : entry.start;
      if (typeof first === 'number') this.#place(feed, first);
      return feed;
    };
    this.#feeds = new Map(entries.map((entry) => [entry.id, feedOf(entry)]));
    this.#kept = new Map([...positions].filter(([id]) => keeps(id)));
    this.#turns.accounts.clear();
    Object.assign(this.#saves, { isNeeded: true, dueAt: 0 });
  }

  /** Returns the actions to start now. Call it after each result, and as time passes. */
  plan(now: number): readonly Action<E, I>[] {
    if (this.violation) return [];
    const feeds = [...this.#feeds.values()];
    const budget = this.#budget(now);
    const sends: Send<E, I>[] = [];
    for (const feed of feeds) {
      feed.advance(this.#saves.finished, budget, now);
      // A stream that is behind first fills its batch, or a slow destination would never catch up.
      if (!feed.collects || this.#isFlushing) feed.flushAt(this.tip);
      const attempt = feed.attempt(now);
      if (attempt) sends.push({ kind: 'send', feed, ...attempt });
    }
    const reads = [...this.#follow(feeds, now), ...this.#catchUp(feeds, budget, now)];
    return [...reads, ...sends, ...this.#save(feeds, now)];
  }

  /** From now on, buckets do not wait for events that are yet to be logged. */
  flush(): void {
    this.#isFlushing = true;
  }

  watched(size: number, now: number, ageError?: QedError): void {
    if (this.size === undefined) this.tip = size;
    this.size = size;
    this.#isFollowing = false;
    this.ageTrouble = ageError && nextTrouble(this.ageTrouble, ageError, now, this.#random);
    this.#watchAt = this.ageTrouble?.retryAt ?? now + WATCH_MS;
    if (this.tip >= size) this.logTrouble = undefined;
    for (const feed of this.#feeds.values())
      if (feed.read === undefined && feed.entry.start === 'now') this.#place(feed, size);
  }

  located(action: Locate<E, I>, version: number): void {
    this.#release(action);
    this.#place(action.feed, version);
  }

  received(action: Read<E, I>, page: Page<E, I>, now: number): void {
    this.#release(action);
    if (action.isShared) {
      this.tip = page.end;
      this.logTrouble = undefined;
    }
    const budget = this.#budget(now);
    for (const feed of action.feeds) {
      // The feed may have dropped its batch during the read, which has moved it back.
      if (feed.read! < action.from || feed.state === 'waiting') continue;
      feed.take({ readAt: action.startedAt, ...page.sliceOf(feed.entry) }, page.time, budget, now);
    }
    this.#saves.isNeeded = true;
  }

  answered({ feed, items }: Send<E, I>, outcome: Outcome | Thinning<I>, now: number): void {
    if ('misses' in outcome) feed.thin(outcome.misses);
    else feed.answer(items, outcome, this.#saves.started + 1, now);
    this.#saves.isNeeded ||= feed.next !== items[0]!.version;
  }

  saved(): void {
    Object.assign(this.#saves, { isRunning: false, finished: this.#saves.started });
    this.saveTrouble = undefined;
  }

  failed(action: Exclude<Action<E, I>, Send<E, I>>, error: QedError, now: number): void {
    // The trust file itself declares a loss, and the saved positions were rewound to its cut.
    if (error.kind === 'verification' && error.code !== 'history-lost') this.violation ??= error;
    if (action.kind === 'save') {
      Object.assign(this.#saves, { isRunning: false, isNeeded: true });
      this.saveTrouble = nextTrouble(this.saveTrouble, error, now, this.#random);
    } else if (action.kind === 'watch' || (action.kind === 'read' && action.isShared)) {
      this.#release(action);
      this.logTrouble = nextTrouble(this.logTrouble, error, now, this.#random);
      this.#watchAt = 0;
    } else {
      const feeds = feedsOf(action);
      this.#release(action);
      // A common time for the retry keeps these feeds in one read.
      const trouble = nextTrouble(feeds[0]!.unreadable, error, now, this.#random);
      for (const feed of feeds) feed.unreadable = trouble;
    }
  }

  *#follow(feeds: readonly Feed<E, I>[], now: number): Generator<Action<E, I>> {
    if (this.#isFollowing || !isDue(this.logTrouble, now)) return;
    const { tip, size = 0 } = this;
    // After a failure, the log is watched first, because a later snapshot may be needed.
    if (tip < size && this.#watchAt > 0) {
      this.#isFollowing = true;
      const current = feeds.filter(
        (feed) => !this.#reading.has(feed) && feed.mayRead(now) && (feed.read ?? -1) >= tip,
      );
      yield this.#claim({
        kind: 'read',
        from: tip,
        end: size,
        feeds: current,
        isShared: true,
        startedAt: now,
      });
    } else if (now >= this.#watchAt) {
      this.#isFollowing = true;
      yield { kind: 'watch', beyond: (this.logTrouble ?? this.ageTrouble) ? undefined : this.size };
    }
  }

  *#catchUp(feeds: readonly Feed<E, I>[], budget: Budget, now: number): Generator<Action<E, I>> {
    const { size, tip } = this;
    const isLogDown = this.logTrouble !== undefined && !isHeadUnconfirmed(this.logTrouble.cause);
    // Nothing is sent while saving fails, so the events would only be dropped.
    if (size === undefined || isLogDown || this.saveTrouble) return;
    while (this.#slots.size < this.#limits.catchUpReads) {
      const behind = feeds.filter(
        (feed) => (feed.read ?? -1) < tip && !this.#reading.has(feed) && !feed.awaitsStart(size, now),
      );
      const feed = this.#nextInTurn(behind.filter((one) => one.needsRead(budget, now)));
      if (!feed) return;
      const action = this.#readFor(feed, behind, now);
      this.#slots.set(action, feed.account.lane);
      yield this.#claim(action);
    }
  }

  /** Customers take turns, however many feeds each has. The slow lane gets only one slot. */
  #nextInTurn(feeds: readonly Feed<E, I>[]): Feed<E, I> | undefined {
    const turns = this.#turns;
    const ofAccount = ({ account }: Feed<E, I>) => turns.accounts.get(account.key) ?? 0;
    const ofFeed = (feed: Feed<E, I>) => turns.feeds.get(feed) ?? 0;
    const hasSlow = [...this.#slots.values()].includes('slow');
    const [feed] = feeds
      .filter(({ account }) => !hasSlow || account.lane !== 'slow')
      .sort((one, other) => ofAccount(one) - ofAccount(other) || ofFeed(one) - ofFeed(other));
    return feed;
  }

  /** The feed's next page, which also serves the other feeds that are within it. */
  #readFor(feed: Feed<E, I>, behind: readonly Feed<E, I>[], now: number): Read<E, I> | Locate<E, I> {
    const { read: from, entry } = feed;
    if (from === undefined) {
      this.#endTurn(feed);
      return { kind: 'locate', feed, time: entry.start as Date };
    }
    const { pageVersions } = this.#limits;
    const end = Math.min(this.size!, from - (from % pageVersions) + pageVersions, feed.readEnd);
    const others = behind.filter((one) => one !== feed && one.mayRead(now));
    // The feed whose turn it is gets its memory first.
    const feeds = [feed, ...others.filter(({ read = -1 }) => read >= from && read < end)];
    // A page can end early, so it is certain to serve only the feeds at its start.
    for (const served of feeds) if (served.read === from) this.#endTurn(served);
    return { kind: 'read', from, end, feeds, isShared: false, startedAt: now };
  }

  #endTurn(feed: Feed<E, I>): void {
    const turns = this.#turns;
    turns.accounts.set(feed.account.key, ++turns.count);
    turns.feeds.set(feed, turns.count);
  }

  *#save(feeds: readonly Feed<E, I>[], now: number): Generator<Action<E, I>> {
    const saves = this.#saves;
    if (saves.isRunning || !saves.isNeeded || !isDue(this.saveTrouble, now)) return;
    const isAwaited = feeds.some(({ state, batch }) => state === 'saving' && batch.length > 0);
    if (!isAwaited && now < saves.dueAt) return;
    saves.started++;
    Object.assign(saves, { isRunning: true, isNeeded: false, dueAt: now + SAVE_MS });
    yield { kind: 'save', positions: this.positions() };
  }

  /** A start is saved at once, because a restart would move a relative one. */
  #place(feed: Feed<E, I>, version: number): void {
    feed.place(version, this.#saves.started + 1);
    Object.assign(this.#saves, { isNeeded: true, dueAt: 0 });
  }

  #claim(action: Read<E, I> | Locate<E, I>): Action<E, I> {
    for (const feed of feedsOf(action)) this.#reading.add(feed);
    return action;
  }

  #release(action: Action<E, I>): void {
    for (const feed of feedsOf(action)) this.#reading.delete(feed);
    if (!this.#slots.delete(action)) this.#isFollowing = false;
  }

  #budget(now: number): Budget {
    const feeds = [...this.#feeds.values()];
    const batches = feeds.map(({ batch }) => batch);
    const waits = feeds.flatMap((feed) => feed.waitAt(now) ?? []);
    return new Budget(this.#limits, batches, waits);
  }
}

function feedsOf<E extends Entry, I extends Item>(action: Action<E, I>): readonly Feed<E, I>[] {
  if (action.kind === 'read') return action.feeds;
  return action.kind === 'locate' ? [action.feed] : [];
}
