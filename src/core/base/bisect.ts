// Binary search.

/**
 * The lowest integer in [low, high) that passes `test`, or `high` if none does. Once an integer
 * passes, all higher ones must.
 */
export function bisect(low: number, high: number, test: (at: number) => boolean): number {
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (test(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
