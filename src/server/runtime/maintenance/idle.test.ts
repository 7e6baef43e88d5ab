import { Session } from 'node:inspector/promises';
import { SEGMENT_EVENTS, withLoneMember } from '../../../../testutils/maintenance-sim/lone-member.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { setRetention } from '../../administration/retention/service.ts';

const YEAR_MS = 365 * 86_400_000;
/** Every loop runs within this time. */
const IDLE_MS = 30_000;
const FEW = 2;
const MANY = 12;

/** V8 counts the calls of each function, so a loop over the segments shows in any module. */
const profiler = new Session();

beforeAll(async () => {
  profiler.connect();
  await profiler.post('Profiler.enable');
  await profiler.post('Profiler.startPreciseCoverage', { callCount: true });
});

afterAll(async () => {
  await profiler.post('Profiler.stopPreciseCoverage');
  profiler.disconnect();
});

/** Unlike LevelDB, the store in memory visits all its keys to read a range. */
const isMeasured = (url: string): boolean => url.includes('/src/') && !url.endsWith('/storage/memory.ts');

/** The calls of each function of the product while the node is idle. */
async function countIdleCalls(): Promise<Map<string, number>> {
  await sleep(IDLE_MS);
  await profiler.post('Profiler.takePreciseCoverage');
  await sleep(IDLE_MS);
  const { result } = await profiler.post('Profiler.takePreciseCoverage');
  const calls = new Map<string, number>();
  for (const { url, functions } of result.filter((script) => isMeasured(script.url)))
    for (const { functionName, ranges } of functions)
      calls.set(`${url}:${ranges[0]!.startOffset} ${functionName}`, ranges[0]!.count);
  return calls;
}

it.each([false, true])('does no idle work for each segment (evicts: %s)', async (evicts) => {
  const [few, many] = await withLoneMember({ evicts }, async ({ node, state, archiveSegments }) => {
    await setRetention(node, { lifetimeMs: YEAR_MS });
    async function countAfter(segments: number): Promise<Map<string, number>> {
      await archiveSegments(segments);
      // Otherwise timing decides whether the open segment has a column file, which rounds visit.
      await state.columns.builder.buildLag(1);
      return countIdleCalls();
    }
    const before = await countAfter(FEW);
    const after = await countAfter(MANY - FEW);
    expect(state.sealed.evictedEnd).toBe(evicts ? MANY * SEGMENT_EVENTS : 0);
    return [before, after];
  });
  expect(few.size).toBeGreaterThan(0);
  // The margin allows for one more round of a loop, depending on when the count began.
  const growing = [...many].filter(([name, calls]) => calls >= 2 * (few.get(name) ?? 0) + (MANY - FEW));
  expect(growing).toEqual([]);
});
