// Caches the last result of a function, so that a polling loop repeats no work while it is idle.

/**
 * Returns a function that calls `compute` only if an argument differs from the previous call's.
 * Arguments are compared by identity, so pass immutable values, or a revision of mutable ones.
 */
export function memoizeLast<Args extends readonly unknown[], Result>(
  compute: (...args: Args) => Result,
): (...args: Args) => Result {
  let last: { readonly args: Args; readonly result: Result } | undefined;
  return (...args) => {
    if (!last?.args.every((arg, i) => arg === args[i])) last = { args, result: compute(...args) };
    return last.result;
  };
}
