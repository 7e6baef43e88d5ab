import { createReadScheduler, OWNER_QUEUE_MAX, OWNER_RUNNING_MAX, QUEUE_MAX } from './read-scheduler.ts';

const settle = () => new Promise((resolve) => setImmediate(resolve));

function setup() {
  const loop = { turn: 0 };
  const callbacks: (() => void)[] = [];
  const schedule = createReadScheduler({ soon: (run) => void callbacks.push(run) });
  async function drain(): Promise<void> {
    for (await settle(); callbacks.length > 0; await settle()) {
      loop.turn += 1;
      for (const run of callbacks.splice(0)) run();
    }
  }
  return { loop, schedule, drain };
}

it('starts one read in each turn of the event loop, and alternates between owners', async () => {
  const { loop, schedule, drain } = setup();
  const reads = ['a', 'a', 'a', 'b', 'b'].map((owner) => schedule(owner, () => loop.turn));
  await drain();
  expect(await Promise.all(reads)).toEqual([0, 1, 3, 2, 4]);
});

it('serves others while the reads of one owner hang, bounds its queue and survives failures', async () => {
  const { schedule, drain } = setup();
  let release = (): void => undefined;
  const blocked = new Promise<void>((resolve) => (release = resolve));
  const failing = Array.from({ length: OWNER_RUNNING_MAX }, () =>
    schedule('a', () => blocked.then(() => Promise.reject(new Error('failed')))),
  );
  await drain();
  const order: string[] = [];
  const read = (owner: string) => schedule(owner, () => order.push(owner));
  const queued = [...Array.from({ length: OWNER_QUEUE_MAX }, () => read('a')), read('b')];
  await expect(read('a')).rejects.toMatchObject({ code: 'busy' });
  await drain();
  expect(order).toEqual(['b']);
  release();
  await expect(Promise.all(failing)).rejects.toThrow('failed');
  await drain();
  await Promise.all(queued);
});

it('admits an owner while others have filled the queue', async () => {
  const { schedule, drain } = setup();
  const read = (owner: string) => schedule(owner, () => owner);
  const flood = Array.from({ length: 1 + QUEUE_MAX }, (_, i) => read(`flood ${i % 5}`));
  const [rejected, admitted] = [read('flood 0'), read('other')];
  await expect(rejected).rejects.toMatchObject({ code: 'busy' });
  await drain();
  expect(await admitted).toBe('other');
  await Promise.all(flood);
});
