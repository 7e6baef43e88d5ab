// Decides whether a test fails without a check, with as few and as short runs as possible.
import { TIMED_OUT, type Job, type Run } from './test-runner.ts';

export type Outcome =
  /** A test file failed, or did not end, with the check off. */
  | { readonly status: 'caught' | 'timed out'; readonly by: string }
  /** Tests trigger the check, but pass without it. */
  | { readonly status: 'survived' }
  | { readonly status: 'never triggered' };

export type RunTests = (job: Job) => Promise<Run>;

/** Generous, because a run that exceeds its timeout counts as a failing test. */
const timeoutFor = (expectedMs: number): number => 20_000 + 3 * expectedMs;

interface Attempt {
  /** The run of the whole file with all checks on. */
  readonly baseline: Run;
  readonly tests: readonly number[] | undefined;
  readonly expectedMs: number;
}

/** Runs either the whole file or only the tests that trigger the check, whichever is quicker. */
function planAttempt(id: string, baseline: Run): Attempt {
  const triggers = baseline.triggers.filter((trigger) => trigger.id === id);
  const tests = triggers.flatMap(({ test }) => test ?? []);
  if (tests.length < triggers.length) return { baseline, tests: undefined, expectedMs: baseline.ms };
  const msWithout = (isSkipped: (test: number) => boolean): number =>
    baseline.testMs.reduce((rest, ms, test) => (isSkipped(test) ? rest - ms : rest), baseline.ms);
  const untilLastMs = msWithout((test) => test > tests.at(-1)!);
  // A selection runs twice: see `attempt`.
  const selectionMs = 2 * msWithout((test) => !tests.includes(test));
  return selectionMs < untilLastMs
    ? { baseline, tests, expectedMs: selectionMs }
    : { baseline, tests: undefined, expectedMs: untilLastMs };
}

/** Returns the failure that switching off the check causes, if any. */
async function attempt(id: string, plan: Attempt, run: RunTests): Promise<string | undefined> {
  const { baseline, tests, expectedMs } = plan;
  const isReached = ({ triggers }: Run) => triggers.some((one) => one.id === id);
  if (tests) {
    const job = { file: baseline.file, tests, timeoutMs: timeoutFor(expectedMs) };
    const without = await run({ ...job, off: id });
    // The selected tests could miss the check, or fail, because they depend on the skipped ones.
    if (isReached(without) && (without.failure === undefined || (await run(job)).failure === undefined))
      return without.failure;
  }
  const job = { file: baseline.file, timeoutMs: timeoutFor(baseline.ms) };
  const without = await run({ ...job, off: id });
  if (without.failure === undefined || !isReached(without)) return undefined;
  const lastFinished = without.testMs.length - 1;
  if (without.triggers.some((one) => one.id === id && one.test !== undefined && one.test >= lastFinished))
    return without.failure;
  // The test that failed has not triggered the check, so it may just be flaky.
  if ((await run(job)).failure !== undefined) return undefined;
  return (await run({ ...job, off: id })).failure;
}

/** `baselines` are passing runs of whole files, with all checks on. */
export async function tryWithout(id: string, baselines: readonly Run[], run: RunTests): Promise<Outcome> {
  const plans = baselines
    .filter(({ triggers }) => triggers.some((trigger) => trigger.id === id))
    .map((baseline) => planAttempt(id, baseline))
    .toSorted((a, b) => a.expectedMs - b.expectedMs);
  for (const plan of plans) {
    const failure = await attempt(id, plan, run);
    if (failure !== undefined)
      return { status: failure === TIMED_OUT ? 'timed out' : 'caught', by: plan.baseline.file };
  }
  return { status: plans.length > 0 ? 'survived' : 'never triggered' };
}
