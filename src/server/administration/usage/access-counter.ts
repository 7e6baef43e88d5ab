// Aggregates requests per credential and minute. Only authentic credentials have a name, so
// callers cannot add rows at will.
//
// An access event wakes every follower of the log, and their reads must not cause the next one. So
// a read that returns nothing new to its credential is counted, but does not make the counts due.
import { type AccessCount, type AccessSummary } from '../../../core/protocol/system-events/activity.ts';

const MINUTE_MS = 60_000;
export const MINUTES_MAX = 60;
const RESULTS_MAX = 10_000;
/** Keeps an event below 64 KiB. */
const COUNTS_PER_EVENT = 250;

export type ReadType = 'reads' | 'exports';
export type MinuteCounts = Omit<AccessSummary, 'nodeId'>;

interface Minute {
  readonly counts: Map<string, AccessCount>;
  isDue: boolean;
}

const ZERO = { denied: 0, exports: 0, reads: 0 };

export class AccessCounter {
  readonly #minutes = new Map<number, Minute>();
  readonly #results = new Set<string>();

  denied(time: number, credential: string): void {
    this.#add(time, [{ ...ZERO, credential, denied: 1 }], true);
  }

  /** `result` identifies what was returned, apart from access events. */
  read(time: number, credential: string, type: ReadType, result: string): void {
    const key = `${credential} ${type} ${result}`;
    const isNew = !this.#results.has(key);
    if (isNew && this.#results.size >= RESULTS_MAX) this.#results.clear();
    this.#results.add(key);
    this.#add(time, [{ ...ZERO, credential, [type]: 1 }], isNew);
  }

  /** Removes and returns the minutes that have ended by `time`, if one is due or `isForced`. */
  take(time: number, isForced: boolean): MinuteCounts[] {
    const ended = this.#sorted().filter(([minute]) => minute + MINUTE_MS <= time);
    if (!isForced && !ended.some(([, { isDue }]) => isDue)) return [];
    const taken: MinuteCounts[] = [];
    for (const [minute, { counts }] of ended) {
      this.#minutes.delete(minute);
      const rest = [...counts.values()];
      while (rest.length > 0) taken.push({ minute, counts: rest.splice(0, COUNTS_PER_EVENT) });
    }
    return taken;
  }

  requeue({ minute, counts }: MinuteCounts): void {
    this.#add(minute, counts, true);
  }

  #add(time: number, added: Iterable<AccessCount>, isDue: boolean): void {
    const start = time - (time % MINUTE_MS);
    const minute = this.#minutes.get(start) ?? { counts: new Map<string, AccessCount>(), isDue };
    this.#minutes.set(start, minute);
    minute.isDue ||= isDue;
    for (const { credential, denied, exports, reads } of added) {
      const sum = minute.counts.get(credential) ?? ZERO;
      minute.counts.set(credential, {
        credential,
        denied: sum.denied + denied,
        exports: sum.exports + exports,
        reads: sum.reads + reads,
      });
    }
    if (this.#minutes.size > MINUTES_MAX) this.#mergeOldest();
  }

  #mergeOldest(): void {
    const sorted = this.#sorted();
    const [second, { counts, isDue }] = sorted[1]!;
    this.#minutes.delete(second);
    this.#add(sorted[0]![0], counts.values(), isDue);
  }

  #sorted(): [number, Minute][] {
    return [...this.#minutes].sort(([a], [b]) => a - b);
  }
}
