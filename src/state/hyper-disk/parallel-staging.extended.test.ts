import { setTimeout } from 'node:timers/promises';
import { nativeHash } from '../../crypto/hash-node.ts';
import { HyperTree } from '../../trees/hyper/tree.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { StagingWorker } from './parallel-staging.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

/** The worker signals readiness asynchronously, so poll slowly until it responds. */
const yieldTo = (partner: StagingWorker): Promise<void> => setTimeout(partner.responses === 0 ? 80 : 0);

async function compare(partner: StagingWorker, isDone: (batches: number) => boolean): Promise<void> {
  const random = seededRandom(5);
  const [tree, alone] = [new HyperTree(nativeHash, { partner }), new HyperTree(nativeHash)];
  for (let batch = 0; !isDone(batch); batch++) {
    const keys = random.bytes(32 * 600);
    expect(hex(tree.stage(keys, 600 * batch))).toBe(hex(alone.stage(keys, 600 * batch)));
    tree.commit();
    alone.commit();
    await yieldTo(partner);
  }
}

it('stages half of each large batch in a thread, from the same memory', async () => {
  const partner = new StagingWorker(() => new Map(), { bucketsMin: 0, timeoutMs: 60_000 });
  await compare(partner, () => partner.responses === 12);
  partner.close();
  await compare(partner, (batches) => batches === 1);
  expect(partner.responses).toBe(12);
});

it('falls back to one thread when the worker times out', async () => {
  let requests = 0;
  // Each task fetches the list of open files.
  const fds = (): ReadonlyMap<number, number> => new Map([[++requests, 0]]);
  const partner = new StagingWorker(fds, { bucketsMin: 0, timeoutMs: -Infinity });
  // The worker may beat the timeout once or twice.
  let last = 0;
  let idleRounds = 0;
  await compare(partner, () => {
    idleRounds = requests > last || requests === 0 ? 0 : idleRounds + 1;
    last = requests;
    return idleRounds === 2;
  });
});

it('returns the replaced leaves of both halves of a latest-wins batch', async () => {
  const partner = new StagingWorker(() => new Map(), { bucketsMin: 0, timeoutMs: 60_000 });
  const tree = new HyperTree(nativeHash, { partner, latestWins: true });
  const alone = new HyperTree(nativeHash, { latestWins: true });
  const keys = seededRandom(6).bytes(32 * 700);
  const counts = Float64Array.from({ length: 700 }, (_, i) => i + 1);
  for (let batch = 0; partner.responses < 3; batch++) {
    const values = { versions: counts.map(() => batch), counts };
    const { root, previous } = tree.stageLatest(keys, values, batch + 1);
    expect(hex(root)).toBe(hex(alone.stageLatest(keys, values, batch + 1).root));
    expect(previous.counts.join()).toBe(counts.map((count) => batch * count).join());
    tree.commit();
    alone.commit();
    await yieldTo(partner);
  }
  partner.close();
});
