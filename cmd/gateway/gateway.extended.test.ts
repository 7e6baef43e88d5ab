import { runGatewayCrashTest } from '../../testutils/e2e/harness/gateways.ts';

it('delivers each event exactly once despite log outages and crashes', async () => {
  expect(await runGatewayCrashTest(1_000, 500)).toMatchObject({ events: 2_000 });
});
