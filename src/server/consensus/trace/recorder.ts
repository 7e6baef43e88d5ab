// Records a node's trace for live viewers and the trace file. Only recent events are buffered, and
// high-volume messages are limited to a few hundred per second.
import { formatTrace, isMessage, type StateEvent, type TraceEvent, type TraceHeader } from './format.ts';

export interface RecorderOptions {
  /** The name of this node. */
  readonly node: string;
  /** When the trace begins, in milliseconds since 1970. */
  readonly start: number;
  /** Milliseconds since then. */
  readonly now: () => number;
  /** Called with each event that is recorded. */
  readonly onEvent?: ((event: TraceEvent) => void) | undefined;
}

/** About 3 MB of memory. */
const EVENTS_MAX = 20_000;
const RESPONSE_EVENTS_MAX = 2_000;
const SLOT_MS = 100;
/** How many of the frequent messages are recorded in a slot. */
const SLOT_MESSAGES = 60;
const FREQUENT = /^(?:ForwardRecord|AppendEntries|Heartbeat|ReadIndex)/;
/** Minimum interval between log growth events, and between add events. */
const GROWTH_MS = 10;
/** Raft ticks every 100 ms, so a gap this long means that the process was paused. */
const PAUSE_MS = 1_000;
/**
 * The initial sequence number is derived from the time. The event rate stays below this value, so
 * numbers keep increasing across restarts.
 */
const NUMBERS_PER_MS = 10;

export class Recorder {
  readonly now: () => number;
  readonly #options: RecorderOptions;
  readonly #events: TraceEvent[] = [];
  /** Sequence number of the oldest buffered event. */
  #first: number;
  #slot = { begin: 0, messages: 0 };
  #lastRecorded: StateEvent | undefined;
  /** The last state event evicted from the buffer. */
  #evictedState: StateEvent | undefined;
  #seenAt = Infinity;
  #adds = { client: 0, gateway: 0 };
  #addsFlushedAt = -Infinity;

  constructor(options: RecorderOptions) {
    const { node, start, now } = options;
    this.now = now;
    this.#options = options;
    this.#first = Math.floor((start + now()) * NUMBERS_PER_MS);
    this.record({ kind: 'life', at: now(), node, is: 'running' });
  }

  /** Records an event, subject to the message rate limit. */
  record(event: TraceEvent): void {
    if (isMessage(event) && FREQUENT.test(event.type)) {
      if (event.at >= this.#slot.begin + SLOT_MS) this.#slot = { begin: event.at, messages: 0 };
      this.#slot.messages += 1;
      if (this.#slot.messages > SLOT_MESSAGES) return;
    }
    this.#events.push(event);
    if (this.#events.length > EVENTS_MAX) {
      this.#evictedState = lastState(this.#events.splice(0, EVENTS_MAX / 10)) ?? this.#evictedState;
      this.#first += EVENTS_MAX / 10;
    }
    this.#options.onEvent?.(event);
  }

  /** Reports the current state. Call regularly even if unchanged, for pause detection. */
  state(state: StateEvent): void {
    const { at, node } = state;
    if (at - this.#seenAt > PAUSE_MS) {
      this.record({ kind: 'life', at: this.#seenAt, node, is: 'paused' });
      this.record({ kind: 'life', at, node, is: 'running' });
    }
    this.#seenAt = at;
    this.#flushAdds(at);
    const previous = this.#lastRecorded;
    const isTransition =
      previous?.role !== state.role || previous.term !== state.term || previous.leader !== state.leader;
    if (!isTransition && (at < previous.at + GROWTH_MS || isSameLog(previous, state))) return;
    this.#lastRecorded = state;
    this.record(state);
  }

  /** A client or a gateway adds events through this node. */
  add(by: 'client' | 'gateway', events: number): void {
    this.#adds[by] += events;
    this.#flushAdds(this.now());
  }

  #flushAdds(at: number): void {
    if (at < this.#addsFlushedAt + GROWTH_MS) return;
    for (const by of ['client', 'gateway'] as const) {
      if (this.#adds[by] === 0) continue;
      this.record({ kind: 'add', at, node: this.#options.node, by, events: this.#adds[by] });
      this.#adds[by] = 0;
      this.#addsFlushedAt = at;
    }
  }

  /**
   * Returns the buffered trace from this sequence number. On a first request (0) or after a gap,
   * the node's state at that point is prepended.
   */
  since(number: number, nodes: readonly string[]): string {
    const { node: by, start } = this.#options;
    const next = this.#first + this.#events.length;
    const head: TraceHeader = { trace: 1, start, nodes: [...nodes], by, next };
    const from = Math.max(0, number - this.#first, this.#events.length - RESPONSE_EVENTS_MAX);
    const events = this.#events.slice(from);
    const isGap = from > number - this.#first;
    const before = isGap ? (lastState(this.#events.slice(0, from)) ?? this.#evictedState) : undefined;
    const [first] = events;
    return formatTrace({ head, events: before && first ? [{ ...before, at: first.at }, ...events] : events });
  }
}

function lastState(events: readonly TraceEvent[]): StateEvent | undefined {
  return events.findLast((event) => event.kind === 'state');
}

function isSameLog(a: StateEvent, b: StateEvent): boolean {
  return a.last === b.last && a.committed === b.committed && a.applied === b.applied;
}
