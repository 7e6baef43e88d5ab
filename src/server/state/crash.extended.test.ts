import { crashRounds } from '../../../testutils/chaos/crash/balloon.ts';

describe('a writing process that is killed', () => {
  it('preserves all acknowledged writes and a verifiable store', async () => {
    const report = await crashRounds(6, 42, 20, 200);
    expect(report.problems).toEqual([]);
    expect(report.acknowledgedBatches).toBeGreaterThan(0);
  });
});
