// FIFO queue of pending append requests. Pure: no promises or timers. Requests are never split or
// reordered.
import { RECORD_BYTES_MAX, RECORD_HEADER_BYTES } from '../../state/record.ts';
import { BATCH_EVENTS_MAX, REQUEST_LABELS_MAX } from '../../protocol/limits.ts';

export interface Weight {
  readonly events: number;
  /** Encoded size within a record. */
  readonly bytes: number;
  /** Its given labels. `Infinity` keeps all other requests out of its record. */
  readonly labels?: number;
}

export interface QueueLimits {
  /** Limits for all waiting requests together. */
  readonly eventsMax: number;
  readonly bytesMax: number;
}

/** The capacity of one record, and therefore the limit for one request. */
export const RECORD_LIMITS: QueueLimits = {
  eventsMax: BATCH_EVENTS_MAX,
  bytesMax: RECORD_BYTES_MAX - RECORD_HEADER_BYTES,
};

export class RequestQueue<Item extends Weight> {
  events = 0;
  bytes = 0;
  readonly #items: Item[] = [];
  readonly #limits: QueueLimits;
  readonly #recordLimits: QueueLimits;

  constructor(limits: QueueLimits, recordLimits = RECORD_LIMITS) {
    this.#limits = limits;
    this.#recordLimits = recordLimits;
  }

  get length(): number {
    return this.#items.length;
  }

  /** The request that has waited longest. */
  get first(): Item | undefined {
    return this.#items[0];
  }

  /** Enqueues an item, or returns false if the queue is full. An empty queue accepts any item. */
  offer(item: Item): boolean {
    if (this.length > 0 && !fits(this.events + item.events, this.bytes + item.bytes, this.#limits))
      return false;
    this.#items.push(item);
    this.events += item.events;
    this.bytes += item.bytes;
    return true;
  }

  /** Dequeues as many items as fit into the next record, and at least one if there is any. */
  takeRecord(): Item[] {
    let [events, bytes, labels] = [0, 0, 0];
    return this.takeWhile((item, at) => {
      events += item.events;
      bytes += item.bytes;
      labels += item.labels ?? 0;
      return at === 0 || (labels <= REQUEST_LABELS_MAX && fits(events, bytes, this.#recordLimits));
    });
  }

  takeWhile(predicate: (item: Item, at: number) => boolean): Item[] {
    const front = shiftWhile(this.#items, predicate);
    for (const item of front) {
      this.events -= item.events;
      this.bytes -= item.bytes;
    }
    return front;
  }
}

const fits = (events: number, bytes: number, limits: QueueLimits): boolean =>
  events <= limits.eventsMax && bytes <= limits.bytesMax;

export function shiftWhile<Item>(items: Item[], predicate: (item: Item, at: number) => boolean): Item[] {
  const end = items.findIndex((item, at) => !predicate(item, at));
  return items.splice(0, end < 0 ? items.length : end);
}
