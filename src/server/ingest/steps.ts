// Work that can pause. A few kilobytes of gzip expand to 16 MiB of JSON, and scanning that at once
// can outlast an election timeout.

/** Yields where other work may run. */
export type Steps<Result> = Generator<undefined, Result>;

/** A scan yields once it has advanced this far, except within a number or whitespace. */
export const STEP_BYTES = 16 * 1024;

/** For input that is small, or a thread that has nothing else to do. */
export function runAtOnce<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}
