// Decides whether a search that has spent its budget goes on by itself, because its verdict would
// stay partial. The estimate rests on the node's word, so a wrong one must cost only time: the
// budget limits the bytes that really arrive.
import { isGap, type Results } from './results.ts';
import {
  bytesPerEvent,
  completeOf,
  eventsLeft,
  isPaused,
  resultsOf,
  type SearchState,
} from './search-state.ts';

/**
 * The first steps of a search are short, and each leaves a part of its last response unread. A long
 * step takes about this share of their bytes for each event.
 */
const LONG_STEP_SHARE = 0.8;

/** Raises the budget to `limits.checkBytes` if that is likely to verify the rows. */
export function startUnaskedCheck(state: SearchState): SearchState {
  const { phase, limits, unaskedCheck, searching } = state;
  const complete = completeOf(phase);
  if (unaskedCheck !== 'allowed' || searching || !complete || !isPaused(state)) return state;
  const shown = resultsOf(state)!;
  if (phase.name === 'done' || shown.listing === 'newest' || isGap(shown.verdict)) return state;
  const budget = limits.checkBytes - ('quick' in phase ? phase.quick.bytes : 0);
  const eventBytes = LONG_STEP_SHARE * bytesPerEvent(complete, limits);
  const needed = eventsToVerify(complete, shown, limits.first) * eventBytes;
  return complete.bytes + needed < budget ? { ...state, budget, unaskedCheck: 'started' } : state;
}

/**
 * Estimates the events that the scan must still read. A full page of the node's is verified once
 * the scan has reached its last row. Anything else takes the whole scan.
 */
function eventsToVerify(complete: Results, shown: Results, pageRows: number): number {
  const { read, from, live } = complete;
  const isFullPage = shown.listing === 'quick' && shown.rowsFrom > 0 && shown.rows.length >= pageRows;
  if (!isFullPage || read === 0) return eventsLeft(complete);
  const eventsPerVersion = read / (live.after - from + 1);
  return Math.min(eventsLeft(complete), Math.max(0, from - shown.rowsFrom) * eventsPerVersion);
}
