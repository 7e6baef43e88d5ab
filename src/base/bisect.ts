// Binary search.

/** The first integer in [low, high) from which on `test` passes, or `high`. */
export function bisect(low: number, high: number, test: (at: number) => boolean): number {
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (test(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
