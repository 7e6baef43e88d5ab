// Runs the schedule and the list parser of `qed feed` in simulated time, against a log, a disk and
// destinations that fail. Every request is checked as it arrives.
import assert from 'node:assert/strict';
import { QedError } from '../../src/core/base/errors.ts';
import { parseList, type ListedFeed } from '../../src/delivery/feed/list.ts';
import {
  Schedule,
  type Action,
  type Positions,
  type Read,
  type Send,
  type Thinning,
} from '../../src/delivery/feed/schedule.ts';
import { type Item } from '../../src/delivery/feed/schedule/batch.ts';
import { EXPIRED, type Outcome, type Refusal } from '../../src/delivery/feed/schedule/feed.ts';
import { type Random } from '../fixtures/random.ts';

export const LIMITS = {
  requestEvents: 8,
  pageVersions: 20,
  catchUpReads: 2,
  batchBytes: 200,
  laneBytes: 400,
  reserveBytes: 150,
};
const FRESH_MS = { stream: 10_000, bucket: 90_000 };
const EVENT_BYTES_MAX = 9;
const TICK_MS = 50;
export const TIMEOUT_MS = 10_000;
const RESPONSE_MS = { accepts: 0, refuses: 0, flaky: 100, slow: 2_500, crawls: 9_000, hangs: TIMEOUT_MS };

/** An event as one read has returned it. */
interface Copy extends Item {
  readonly readAt: number;
}

/** One customer's stream. No two have the same name, tenant and start. */
export interface Stream {
  readonly name: string;
  readonly tenant: string;
  readonly start: number | 'now' | Date;
  /** The query `even` matches the even versions. */
  readonly query: '' | 'even';
  /** The first version that it is owed. For `now`, it is known once the feed has saved it. */
  first: number | undefined;
  /** An edit changes a header. */
  edits: number;
  isInvalid: boolean;
  behaviour: keyof typeof RESPONSE_MS;
  readonly pace: ListedFeed['pace'];
  /** The separate reads that were started for it, and the requests that it has accepted. */
  readonly counts: { reads: number; requests: number };
  readonly received: number[];
}

/** The end of an action. */
interface Step {
  readonly at: number;
  readonly finish: () => void;
}

export class World {
  now = 0;
  /** The probability that a request to the log or the disk fails. */
  faultRate = 0;
  /** How long the log takes for each version of a read. */
  versionMs = 0;
  /** The application's names route, which is asked before each request. */
  readonly names = { isDown: false, eventMs: 0 };
  readonly list = new Map<string, Stream>();
  readonly counts = { requests: 0, versions: 0 };
  schedule: Schedule<ListedFeed, Copy>;
  disk: Positions = new Map();
  readonly #random: Random;
  readonly #log: (Item & { readonly tenant: string })[] = [];
  readonly #streams: Stream[] = [];
  #pending: (Step & { readonly action: Action<ListedFeed, Copy> })[] = [];

  constructor(random: Random) {
    this.#random = random;
    this.schedule = new Schedule(this.disk, LIMITS, () => 1);
  }

  append(tenant: string, bytes = 1 + this.#random.below(EVENT_BYTES_MAX)): void {
    this.#log.push({ version: this.#log.length, time: this.now, bytes, tenant });
  }

  /** Adds an entry, or reuses the name of one. */
  subscribe(name: string, tenant: string, given: Partial<Stream> = {}): void {
    const { start = 0 } = given;
    const keyOf = (one: Partial<Stream>) => JSON.stringify([one.name, one.tenant, one.start]);
    if (this.#streams.some((one) => keyOf(one) === keyOf({ name, tenant, start }))) return;
    const first = start instanceof Date ? this.#versionAt(start) : start === 'now' ? undefined : start;
    const stream: Stream = {
      name,
      tenant,
      start,
      first,
      query: '',
      edits: 0,
      isInvalid: false,
      behaviour: 'accepts',
      pace: 'stream',
      counts: { reads: 0, requests: 0 },
      received: [],
      ...given,
    };
    this.#streams.push(stream);
    this.list.set(name, stream);
  }

  readList(): void {
    const feeds = [...this.list.values()].map((stream) => {
      const { name, tenant, start, query, edits, isInvalid } = stream;
      const url = isInvalid ? 'invalid' : `http://siem.test/${this.#streams.indexOf(stream)}`;
      return { name, tenant, start, query, url, headers: { edits: String(edits) } };
    });
    const { valid, invalid } = parseList(Buffer.from(JSON.stringify({ feeds })));
    const entries = valid.map((entry) => ({ ...entry, pace: this.#streamOf(entry).pace }));
    this.schedule.setEntries(entries, (id) => invalid.some((one) => one.id === id), this.now);
  }

  /** A save in progress may have reached the disk. The list is not read yet. */
  crash(): void {
    for (const { action } of this.#pending.splice(0))
      if (action.kind === 'save' && this.#random.chance(0.5)) this.#write(action.positions);
    this.schedule = new Schedule(this.disk, LIMITS, () => 1);
  }

  owed({ tenant, query, first = 0 }: Stream): number[] {
    return this.#log.flatMap((event) =>
      event.tenant === tenant && event.version >= first && matches(query, event) ? event.version : [],
    );
  }

  run(ms: number, eachTick?: () => void): void {
    for (const end = this.now + ms; this.now < end; this.now += TICK_MS) {
      eachTick?.();
      const due = this.#pending.filter(({ at }) => at <= this.now);
      this.#pending = this.#pending.filter(({ at }) => at > this.now);
      for (const { finish } of due) finish();
      for (const action of this.schedule.plan(this.now))
        this.#pending.push({ action, ...this.#start(action) });
      const reads = this.#pending.filter(({ action }) => action.kind === 'read');
      assert(reads.length <= LIMITS.catchUpReads + 1, 'too many reads');
      this.#checkBatches();
    }
  }

  #checkBatches(): void {
    const accounts = new Map<string, { readonly lane: string; readonly items: readonly Item[] }>();
    for (const { batch, state, entry } of this.schedule.feeds.values()) {
      const items = batch.first(Infinity);
      if (!items[0]) continue;
      const { lane } = batch.account;
      const key = `${lane} ${entry.tenant}`;
      accounts.set(key, { lane, items: [...(accounts.get(key)?.items ?? []), ...items] });
      const unsent = items[state === 'sending' ? LIMITS.requestEvents : 0];
      assert(!unsent || this.now - unsent.readAt <= FRESH_MS[entry.pace], 'a batch is kept too long');
    }
    const lanes = new Map<string, number>();
    for (const { lane, items } of accounts.values()) {
      // A tenant always has room for one event, however many feeds it has.
      if (items.length === 1) continue;
      const sizes = items.map(({ bytes }) => bytes);
      const bytes = sizes.reduce((sum, size) => sum + size);
      assert(bytes <= LIMITS.batchBytes, "a tenant's batches are too large");
      lanes.set(lane, (lanes.get(lane) ?? 0) + bytes - Math.max(...sizes));
    }
    assert(Math.max(...lanes.values()) <= LIMITS.laneBytes + LIMITS.reserveBytes, 'a lane is too large');
  }

  #start(action: Action<ListedFeed, Copy>): Step {
    if (action.kind === 'send') return this.#send(action);
    const startedAt = this.now;
    let ms = this.faultRate > 0 ? this.#random.below(300) : 0;
    if (action.kind === 'read') {
      ms += this.versionMs * (action.end - action.from);
      if (!action.isShared) this.#streamOf(action.feeds[0]!.entry).counts.reads++;
    }
    return { at: startedAt + ms, finish: () => this.#finish(action, startedAt) };
  }

  #finish(action: Exclude<Action<ListedFeed, Copy>, Send<ListedFeed, Copy>>, startedAt: number): void {
    const { schedule, now } = this;
    if (action.kind === 'watch' || action.kind === 'read') this.counts.requests++;
    if (this.#random.chance(this.faultRate))
      schedule.failed(action, new QedError('unreachable', 'down'), now);
    else if (action.kind === 'watch') schedule.watched(this.#log.length, now);
    else if (action.kind === 'locate') schedule.located(action, this.#versionAt(action.time));
    else if (action.kind === 'read') this.#read(action, startedAt);
    else {
      this.#write(action.positions);
      schedule.saved();
    }
  }

  #write(positions: Positions): void {
    this.disk = positions;
    const feeds = this.#streams.filter(({ first }) => first === undefined);
    for (const stream of feeds) {
      const entry = {
        name: stream.name,
        tenant: stream.tenant,
        start: stream.start,
        url: 'http://siem.test',
      };
      const [parsed] = parseList(Buffer.from(JSON.stringify({ feeds: [entry] }))).valid;
      const position = positions.get(parsed!.id);
      if (position?.stream === parsed!.stream) stream.first = position.next;
    }
  }

  /** With faults, a page may be short, or have a withheld payload. */
  #read(action: Read<ListedFeed, Copy>, readAt: number): void {
    const { from } = action;
    assert(from < action.end && action.end <= this.#log.length, 'a read is outside the log');
    const end = this.#random.chance(this.faultRate * 3)
      ? from + 1 + this.#random.below(action.end - from)
      : action.end;
    const events = this.#log.slice(from, end).map((event) => ({ ...event, readAt }));
    const withheld = this.#random.chance(this.faultRate) ? this.#random.pick(events) : undefined;
    this.counts.versions += events.length;
    function sliceOf({ tenant }: ListedFeed) {
      const error = withheld?.tenant === tenant ? new QedError('payload-withheld', 'withheld') : undefined;
      const stop = error ? withheld!.version : end;
      return {
        items: events.filter((event) => event.tenant === tenant && event.version < stop),
        end: stop,
        error,
      };
    }
    this.schedule.received(action, { end, time: events.at(-1)!.time, sliceOf }, this.now);
  }

  /** Evaluates the query, asks for names, and makes the request. */
  #send(action: Send<ListedFeed, Copy>): Step {
    const { feed, items, freshUntil, isEarly } = action;
    const { behaviour, query, pace, counts } = this.#streamOf(feed.entry);
    const answerAt = (at: number, outcome: () => Outcome | Thinning<Copy>): Step => ({
      at,
      finish: () => {
        // The daemon aborts the request of an entry that has changed.
        if (this.schedule.feeds.get(feed.entry.id) === feed)
          this.schedule.answered(action, outcome(), this.now);
      },
    });
    const misses = new Set(items.filter((item) => !matches(query, item)));
    const sent = items.length - misses.size;
    if (sent === 0) return answerAt(this.now, () => ({ done: items.length, sent }));
    if (isEarly && misses.size > sent) return answerAt(this.now, () => ({ misses }));
    const done = items.findIndex((item) => !misses.has(item));
    const refuseAt = (at: number, refusal: Refusal) => answerAt(at, () => ({ done, sent, refusal }));
    if (this.names.isDown)
      return refuseAt(this.now, { kind: 'provider', message: 'The names route is down' });
    const startAt = this.now + this.names.eventMs * sent;
    if (startAt > freshUntil) return refuseAt(freshUntil, EXPIRED);
    for (const { readAt } of items) assert(startAt - readAt <= FRESH_MS[pace], 'a payload is too old');

    // The destination stores the batch, even if the feed never gets the response.
    if (this.#random.chance(0.5)) this.#store(action);
    const endAt = startAt + RESPONSE_MS[behaviour];
    if (behaviour === 'flaky' ? this.#random.chance(0.5) : ['refuses', 'hangs'].includes(behaviour)) {
      const kind = this.#random.pick(['transient', 'permanent', 'too-large', 'throttled'] as const);
      return refuseAt(endAt, { kind, message: '' });
    }
    return answerAt(endAt, () => {
      this.#store(action);
      counts.requests++;
      return { done: items.length, sent };
    });
  }

  #store({ feed, items }: Send<ListedFeed, Copy>): void {
    const stream = this.#streamOf(feed.entry);
    const batch = items.filter((item) => matches(stream.query, item)).map(({ version }) => version);
    if (batch.length === 0) return;
    const owed = this.owed(stream);
    const at = owed.indexOf(batch[0]!);
    assert.equal(batch.join(), owed.slice(at, at + batch.length).join(), "not a run of the stream's events");
    const repeated = stream.received.length - at;
    assert(repeated >= 0, 'a gap');
    assert(repeated <= LIMITS.requestEvents, 'more than one batch is repeated');
    stream.received.push(...batch.slice(repeated));
  }

  #streamOf({ destination }: ListedFeed): Stream {
    return this.#streams[Number(destination.url.split('/').at(-1))]!;
  }

  #versionAt(time: Date): number {
    return this.#log.filter((event) => event.time < time.getTime()).length;
  }
}

const matches = (query: Stream['query'], { version }: Item): boolean => query === '' || version % 2 === 0;
