import { SNAPSHOT_BYTES_MAX } from '../../server/gossip/snapshots.ts';
import { Batches } from './batches.ts';

/** A receiver that rejects the line `bad`. */
function open() {
  const steps: string[] = [];
  const record = (step: string) => Promise.resolve(void steps.push(step));
  const batches = new Batches(
    {
      bytesOf: (line: string) => line.length + 1,
      deliver: (lines) =>
        lines.includes('bad') ? Promise.reject(new Error('rejected')) : record(`send ${lines.length}`),
    },
    (next) => record(`save ${next}`),
  );
  return { steps, batches };
}

it('bounds batches by lines and bytes, and saves only what was delivered', async () => {
  const { steps, batches } = open();
  for (let next = 1; next <= 501; next++) await batches.add('line', next);
  await batches.add('x'.repeat(1_000_000), 502);
  batches.flush(900);
  await batches.drain();
  await batches.drain();
  expect(steps).toEqual(['send 500', 'save 500', 'send 1', 'save 501', 'send 1', 'save 900']);
});

it('leaves room for the largest escaped checkpoint in 1 MB', async () => {
  const { steps, batches } = open();
  for (const next of [1, 2]) await batches.add('x'.repeat(500_000 - SNAPSHOT_BYTES_MAX), next);
  expect(steps).toEqual(['send 1', 'save 1']);
});

it('delivers and saves nothing after a failure in the background', async () => {
  const { steps, batches } = open();
  await batches.add('bad', 1);
  batches.flush(5);
  await expect(batches.add('line', 6)).rejects.toThrow('rejected');
  batches.flush(9);
  await expect(batches.drain()).rejects.toThrow('rejected');
  expect([steps, batches.failed.aborted]).toEqual([[], true]);
});
