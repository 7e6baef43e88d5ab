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
