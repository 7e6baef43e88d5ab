// Indexes a trace by time: cluster state, in-flight messages and adds. It can grow while displayed,
// and does not depend on a clock or the DOM.
import { MessageSpans, type MessageSpan } from '../../server/consensus/trace/message-spans.ts';
import { isMessage, type Trace, type TraceEvent } from '../../server/consensus/trace/format.ts';
import { emptyView, fold, type ClusterView } from './cluster-view.ts';
import { describeEvent } from './describe-events.ts';
import { bisect } from '../../core/base/bisect.ts';

/** An in-flight message at a point in time. */
export interface FlightView {
  readonly flight: MessageSpan;
  /** Fraction of the link travelled, from 0 to 1. */
  readonly progress: number;
  /** Whether the message was just dropped. Messages with an unknown outcome vanish halfway. */
  readonly isLost: boolean;
}

export type AddEvent = Extract<TraceEvent, { kind: 'add' }>;

interface Moment {
  readonly at: number;
  readonly event: TraceEvent;
  /** Undefined for routine events. */
  readonly text: string | undefined;
  /** Set for the first event of a message. */
  readonly flight: MessageSpan | undefined;
  /** The cluster after the event. */
  view: ClusterView;
}

/** Above this limit, the oldest events are evicted. */
const EVENTS_MAX = 200_000;
/** Maximum time for which a message in flight is drawn. */
const FLIGHT_MS_MAX = 10_000;
/** Maximum number of messages to draw at once. More would be illegible and slow to render. */
const FLIGHTS_MAX = 200;

export class Timeline {
  /** The moments, sorted by time. */
  readonly #moments: Moment[] = [];
  readonly #spans = new MessageSpans();
  /** The cluster before the first moment. */
  #initial: ClusterView;

  constructor({ head, events }: Trace) {
    this.#initial = emptyView(head.nodes);
    this.add(events);
  }

  /** Events must be approximately in time order, because a late one updates all that follow it. */
  add(events: readonly TraceEvent[]): void {
    const moments = this.#moments;
    for (const event of events) {
      const index = this.#after(event.at);
      let view = this.viewAt(event.at);
      const flight = isMessage(event) ? this.#spans.take(event) : undefined;
      moments.splice(index, 0, { at: event.at, event, text: describeEvent(event, view), flight, view });
      for (const moment of moments.slice(index)) moment.view = view = fold(view, moment.event);
    }
    this.#initial = moments.splice(0, moments.length - EVENTS_MAX).at(-1)?.view ?? this.#initial;
  }

  /** The index of the first moment later than `time`. */
  #after(time: number): number {
    return bisect(0, this.#moments.length, (i) => this.#moments[i]!.at > time);
  }

  #recent(time: number, ms: number): readonly Moment[] {
    return this.#moments.slice(this.#after(time - ms), this.#after(time));
  }

  get begin(): number {
    return this.#moments[0]?.at ?? 0;
  }

  get end(): number {
    return this.#moments.at(-1)?.at ?? 0;
  }

  viewAt(time: number): ClusterView {
    return this.#moments[this.#after(time) - 1]?.view ?? this.#initial;
  }

  /** In-flight messages. Each is displayed for at least `shownMs`, so fast ones are visible. */
  flightsAt(time: number, shownMs: number): readonly FlightView[] {
    return this.#recent(time, FLIGHT_MS_MAX)
      .flatMap(({ at, flight }) => (flight && viewFlight(flight, time - at, shownMs)) ?? [])
      .slice(-FLIGHTS_MAX);
  }

  /** The adds that came in the last `shownMs`. */
  addsAt(time: number, shownMs: number): readonly AddEvent[] {
    return this.#recent(time, shownMs).flatMap(({ event }) => (event.kind === 'add' ? event : []));
  }

  /** The last `count` described events up to `time`, oldest first. */
  eventsUntil(time: number, count: number, kinds?: readonly TraceEvent['kind'][]): readonly Moment[] {
    return this.#moments
      .filter(({ at, text, event }) => text && at <= time && (kinds?.includes(event.kind) ?? true))
      .slice(-count);
  }

  /** The time of the next or previous described event. */
  stepFrom(time: number, direction: 'back' | 'forth'): number {
    if (direction === 'forth') return this.#moments.find(({ at, text }) => text && at > time)?.at ?? this.end;
    return this.#moments.findLast(({ at, text }) => text && at < time)?.at ?? this.begin;
  }
}

/** A message's position `age` ms after it was sent. Undefined once it is no longer visible. */
function viewFlight(flight: MessageSpan, age: number, shownMs: number): FlightView | undefined {
  const { sentAt, dueAt, endAt, isLost } = flight;
  const end = endAt ?? dueAt;
  if (end !== undefined && !isLost) {
    const progress = age / Math.max(end - sentAt, shownMs);
    return progress < 1 ? { flight, progress, isLost } : undefined;
  }
  const goneAfter = Math.max((end ?? sentAt) - sentAt, shownMs / 2);
  const reach = dueAt === undefined ? 0.5 : Math.min(1, goneAfter / (dueAt - sentAt));
  if (age < goneAfter) return { flight, progress: (reach * age) / goneAfter, isLost: false };
  return isLost && age < goneAfter + shownMs ? { flight, progress: reach, isLost } : undefined;
}
