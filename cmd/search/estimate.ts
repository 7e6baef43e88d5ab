// Says how long a scan will take, from the rate that it has had. That rate depends on the query,
// the events, the network and both machines, so no constant predicts it.
import { type SearchStatus } from '../../src/client/search/api.ts';

/** The first second is not measured, because threads start and code is compiled in it. */
const WARM_UP_MS = 1_000;
const FIRST_ESTIMATE_MS = 4_000;
/** An estimate is corrected if the expected duration has changed by more than this share. */
const TOLERANCE = 0.25;

type Position = Pick<SearchStatus, 'read' | 'total'>;

/**
 * Returns a function that takes each report of a scan, and returns a line if there is news. The
 * intervals that it measures double, so even a scan of hours prints few lines.
 */
export function createEstimator(start: number): (position: Position, now: number) => string | undefined {
  let sample: { readonly elapsedMs: number; readonly read: number } | undefined;
  let announcedMs = 0;
  return ({ read, total }, now) => {
    const elapsedMs = now - start;
    const previous = sample;
    const dueMs = previous ? Math.max(FIRST_ESTIMATE_MS, 2 * previous.elapsedMs) : WARM_UP_MS;
    if (elapsedMs < dueMs || read === previous?.read) return undefined;
    sample = { elapsedMs, read };
    if (!previous) return undefined;
    const perMs = (read - previous.read) / (elapsedMs - previous.elapsedMs);
    const restMs = (total - read) / perMs;
    const isNews = Math.abs(elapsedMs + restMs - announcedMs) > TOLERANCE * announcedMs;
    if (!isNews || restMs < FIRST_ESTIMATE_MS) return undefined;
    announcedMs = elapsedMs + restMs;
    return `Read ${read} of ${total} events. At this rate, the rest takes about ${roughly(restMs)}.`;
  };
}

function roughly(ms: number): string {
  return ms < 120_000 ? `${Math.round(ms / 1_000)} seconds` : `${Math.round(ms / 60_000)} minutes`;
}
