// A check counts as tested only if switching it off is what makes a test fail.
import { summarize, type Result } from './summary.ts';
import { type Job, type Run } from './test-runner.ts';
import { tryWithout } from './trial.ts';

const ID = 'a.ts:1:1';
/** A slow test, and then a quick one that triggers the check. */
const BASELINE: Run = {
  file: 'a.test.ts',
  failure: undefined,
  triggers: [{ id: ID, test: 1 }],
  testMs: [9000, 10],
  ms: 9100,
};

async function statusIf(fails: (job: Job) => boolean, triggers = BASELINE.triggers): Promise<string> {
  const run = (job: Job) =>
    Promise.resolve({ ...BASELINE, triggers, failure: fails(job) ? 'failed' : undefined });
  return (await tryWithout(ID, [BASELINE, { ...BASELINE, file: 'b.test.ts' }], run)).status;
}

describe('a check', () => {
  test('is caught by any one of the files that trigger it', async () => {
    expect(await statusIf(({ off, file }) => off === ID && file === 'b.test.ts')).toBe('caught');
    expect(await statusIf(() => false)).toBe('survived');
  });

  test('is not caught by a test that fails whenever it runs alone', async () => {
    expect(await statusIf(({ tests }) => tests !== undefined)).toBe('survived');
  });

  test('is not caught by a failure before it was reached', async () => {
    expect(await statusIf(({ off }) => off === ID, [])).toBe('survived');
  });

  test.each([
    ['survived', 'only once', (_job: Job, runs: number) => runs === 1],
    ['survived', 'from now on', () => true],
    ['caught', 'whenever the check is off', ({ off }: Job) => off === ID],
  ])('counts as %s if a test that does not trigger it fails %s', async (status, _, fails) => {
    const baseline = { ...BASELINE, triggers: [{ id: ID, test: 0 }] };
    let runs = 0;
    const run = (job: Job) =>
      Promise.resolve({ ...baseline, failure: fails(job, ++runs) ? 'failed' : undefined });
    expect(await tryWithout(ID, [baseline], run)).toMatchObject({ status });
  });

  test('is caught by a test that reaches it only after the earlier ones', async () => {
    const run = ({ tests, off }: Job) =>
      Promise.resolve(tests ? { ...BASELINE, triggers: [] } : { ...BASELINE, failure: off && 'failed' });
    expect(await tryWithout(ID, [BASELINE], run)).toMatchObject({ status: 'caught' });
  });
});

describe('the summary', () => {
  const check = { id: ID, file: 'a.ts', condition: 'x < 0' };
  const caught = (length: number) =>
    Array.from({ length }, (): Result => ({ ...check, status: 'caught', by: 'a.test.ts' }));
  const gap: Result = { ...check, status: 'survived' };
  const exception = { ...check, reason: 'unreachable' };

  test('needs one exception for each untested check', () => {
    expect(summarize([...caught(99), gap], [], true).hasPassed).toBe(false);
    expect(summarize([...caught(99), gap], [exception], true).hasPassed).toBe(true);
    expect(summarize([...caught(99), gap, gap], [exception], true).hasPassed).toBe(false);
  });

  test('allows exceptions for 5 % of all checks', () => {
    expect(summarize([...caught(19), gap], [exception], true).hasPassed).toBe(true);
    expect(summarize([...caught(18), gap], [exception], true).hasPassed).toBe(false);
    expect(summarize([gap], [exception], false).hasPassed).toBe(true);
  });
});
