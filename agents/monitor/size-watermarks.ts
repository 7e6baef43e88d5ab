// Tracks the known log size over time. A node or store lags if it is below an earlier watermark,
// which is independent of the append rate and the polling time.
export interface SizeWatermarks {
  /** Notes that the log has at least this many events. The source must be trusted. */
  readonly record: (size: number) => void;
  /** The log size that was known `milliseconds` ago. */
  readonly sizeBefore: (milliseconds: number) => number;
  /** Events per second in the retained period, at least two minutes. */
  readonly rate: () => number;
  /** Formats an event count with the equivalent duration at the current rate. */
  readonly describe: (events: number) => string;
}

const RETENTION_MS = 120_000;
const STEP_MS = 250;

/** `periodMs` is the largest argument of `sizeBefore`. */
export function createSizeWatermarks(now: () => number, periodMs = 0): SizeWatermarks {
  const retentionMs = Math.max(RETENTION_MS, periodMs);
  /** Ordered by time and size, both rising. */
  const watermarks: { at: number; size: number }[] = [];

  function rate(): number {
    const [first] = watermarks;
    const last = watermarks.at(-1);
    if (first === undefined || last === undefined || now() <= first.at) return 0;
    return ((last.size - first.size) * 1000) / (now() - first.at);
  }

  return {
    record(size) {
      const last = watermarks.at(-1);
      if (last !== undefined && size <= last.size) return;
      // Only the last mark of each interval is kept, so that nothing is expected too early.
      const before = watermarks.at(-2);
      if (last !== undefined && before !== undefined && last.at - before.at < STEP_MS) watermarks.pop();
      watermarks.push({ at: now(), size });
      while (watermarks.length > 2 && now() - watermarks[1]!.at > retentionMs) watermarks.shift();
    },
    sizeBefore(milliseconds) {
      const until = now() - milliseconds;
      return watermarks.findLast(({ at }) => at <= until)?.size ?? 0;
    },
    rate,
    describe(events) {
      const perSecond = rate();
      return perSecond > 0
        ? `${events} events, ${Math.ceil(events / perSecond)} s at ${Math.round(perSecond)} a second`
        : `${events} events`;
    },
  };
}
