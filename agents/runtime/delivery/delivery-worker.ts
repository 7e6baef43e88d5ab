// Delivers a queue to one receiver in order and at least once, retrying indefinitely. Workers are
// independent. The cursor is persisted after delivery, so a crash in between repeats the last
// batch.
import { sleep } from '../../../src/core/base/sleep.ts';
import { backoffMs } from '../../../src/core/base/retry.ts';
import { encodeU64, encodeUtf8, concat, readU64 } from '../../../src/core/crypto/encoding.ts';
import { type Row } from '../../../src/server/storage/numbered-rows.ts';
import { put, type Store } from '../../../src/server/storage/store.ts';
import { type Queue } from './queue.ts';

export interface DeliveryWorkerOptions {
  /** Identifies the receiver in logs and metrics. Its position is stored under this name. */
  readonly name: string;
  readonly queue: Queue;
  readonly store: Store;
  /** Resolves when the receiver has stored the items. */
  readonly send: (items: readonly Row[], signal: AbortSignal) => Promise<void>;
  readonly batchMax: number;
  readonly onFailure: (error: unknown) => void;
  readonly onRecovery?: () => void;
  /** Called when the queue has dropped items before they were delivered. */
  readonly onGap?: (count: number) => void;
  /** From 0 (inclusive) to 1 (exclusive). */
  readonly jitter: () => number;
}

export interface DeliveryWorker {
  readonly name: string;
  readonly stats: () => {
    delivered: number;
    failures: number;
    lost: number;
    waiting: number;
    failure: string | undefined;
  };
  /** The numbers of the last delivered item and the last queued one. */
  readonly position: () => readonly [number, number];
  readonly close: () => Promise<void>;
}

const BACKOFF = { initialMs: 100, maxMs: 30_000 };
/** Key prefix of the cursors. */
const CURSOR_PREFIX = 0x6b;

export function startDeliveryWorker(options: DeliveryWorkerOptions): DeliveryWorker {
  const { name, queue, store, onRecovery = () => undefined, onGap = () => undefined } = options;
  const stop = new AbortController();
  const isStopped = (): boolean => stop.signal.aborted;
  const key = concat(Uint8Array.of(CURSOR_PREFIX), encodeUtf8(name));
  let cursor = readU64(store.get(key) ?? encodeU64(0)) ?? 0;
  let attempts = 0;
  /** The last error, or undefined while healthy. */
  let failure: string | undefined;
  const counts = { delivered: 0, failures: 0, lost: 0 };

  async function deliverNext(): Promise<void> {
    const items = await queue.read(cursor, options.batchMax);
    const [first] = items;
    const last = items.at(-1);
    if (first === undefined || last === undefined) return queue.wait(cursor, stop.signal);
    const lost = first.number - cursor - 1;
    if (lost > 0) onGap(lost);
    counts.lost += lost;
    // A retry must not count the gap again.
    cursor += lost;
    await options.send(items, stop.signal);
    await store.write([put(key, encodeU64(last.number))]);
    cursor = last.number;
    counts.delivered += items.length;
    if (failure === undefined) return;
    failure = undefined;
    attempts = 0;
    onRecovery();
  }

  async function fail(error: unknown): Promise<void> {
    if (isStopped()) return;
    counts.failures += 1;
    failure = error instanceof Error ? error.message : String(error);
    options.onFailure(error);
    await sleep(backoffMs(attempts++, BACKOFF, options.jitter), stop.signal);
  }

  async function run(): Promise<void> {
    while (!isStopped()) await deliverNext().catch(fail);
  }

  const running = run();

  return {
    name,
    stats: () => ({ ...counts, waiting: queue.next - 1 - cursor, failure }),
    position: () => [cursor, queue.next - 1] as const,
    close: async () => {
      stop.abort();
      await running;
    },
  };
}
