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

export interface Queue<Item extends Weight> {
  readonly length: number;
  readonly events: number;
  readonly bytes: number;
  /** The request that has waited longest. */
  readonly first: Item | undefined;
  /** Enqueues an item, or returns false if the queue is full. An empty queue accepts any item. */
  readonly offer: (item: Item) => boolean;
  /**
   * Removes and returns as many items as fit into the next record, and at least one if there is
   * any.
   */
  readonly takeRecord: () => Item[];
  /** Dequeues items while the predicate holds. */
  readonly takeWhile: (predicate: (item: Item) => boolean) => Item[];
}

/** The capacity of one record, and therefore the limit for one request. */
export const RECORD_LIMITS: QueueLimits = {
  eventsMax: BATCH_EVENTS_MAX,
  bytesMax: RECORD_BYTES_MAX - RECORD_HEADER_BYTES,
};

export function createQueue<Item extends Weight>(
  limits: QueueLimits,
  recordLimits = RECORD_LIMITS,
): Queue<Item> {
  const items: Item[] = [];
  let events = 0;
  let bytes = 0;

  function take(count: number): Item[] {
    const front = items.splice(0, count);
    for (const item of front) {
      events -= item.events;
      bytes -= item.bytes;
    }
    return front;
  }

  return {
    get length() {
      return items.length;
    },
    get events() {
      return events;
    },
    get bytes() {
      return bytes;
    },
    get first() {
      return items[0];
    },
    offer(item) {
      const hasCapacity = events + item.events <= limits.eventsMax && bytes + item.bytes <= limits.bytesMax;
      if (!hasCapacity && items.length > 0) return false;
      items.push(item);
      events += item.events;
      bytes += item.bytes;
      return true;
    },
    takeRecord() {
      let [count, recordEvents, recordBytes, recordLabels] = [0, 0, 0, 0];
      for (const item of items) {
        recordEvents += item.events;
        recordBytes += item.bytes;
        recordLabels += item.labels ?? 0;
        const isFull =
          recordLabels > REQUEST_LABELS_MAX ||
          recordEvents > recordLimits.eventsMax ||
          recordBytes > recordLimits.bytesMax;
        if (isFull && count > 0) break;
        count += 1;
      }
      return take(count);
    },
    takeWhile(predicate) {
      let count = 0;
      while (count < items.length && predicate(items[count]!)) count += 1;
      return take(count);
    },
  };
}
