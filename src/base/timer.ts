// Separate from clock.ts, which does not load in a browser.

/** Calls `run` once, after `ms`. Returns a function that cancels the call. */
export function startTimer(ms: number, run: () => void): () => void {
  // Node 21 and later print a warning for a negative or NaN delay, as a passed deadline can give.
  const timer = setTimeout(run, ms > 0 ? ms : 0);
  return () => clearTimeout(timer);
}
