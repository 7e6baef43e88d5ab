import { until } from '../../testutils/fixtures/wait-until.ts';
import { QedError } from '../base/errors.ts';
import { emptyCounts } from '../replay/payload-rules.ts';
import { startSyncLoop } from './sync-loop.ts';

it('retries promptly when the archive briefly appears rolled back', async () => {
  const errors: unknown[] = [];
  const loop = startSyncLoop({
    archiver: { advance: () => Promise.reject(new QedError('head-rollback', 'the volume is unmounted')) },
    everyMs: 1,
    onArchived: () => undefined,
    onFailure: (error) => errors.push(error),
  });
  await until('three attempts have failed', () => errors.length >= 3, 10_000).finally(loop.close);
  expect(errors[0]).toMatchObject({ code: 'head-rollback' });
});

it('reports each shortfall once, even if nothing was archived', async () => {
  const [pending, reported] = [[undefined, 'first', 'first', 'second'], [] as string[]];
  const idle = { from: 1, size: 1, note: '', payloads: emptyCounts() };
  const loop = startSyncLoop({
    archiver: { advance: () => Promise.resolve({ ...idle, shortfall: pending.shift() }) },
    everyMs: 1,
    onArchived: () => undefined,
    onShortfall: (shortfall) => reported.push(shortfall),
    onFailure: () => undefined,
  });
  await until('all steps have run', () => pending.length === 0, 10_000).finally(loop.close);
  expect(reported).toEqual(['first', 'second']);
});
