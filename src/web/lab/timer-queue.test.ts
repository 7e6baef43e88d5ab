import { virtualClock } from '../../../testutils/fakes/virtual-clock.ts';
import { createTimerQueue } from './timer-queue.ts';

it('runs timers in order, except those that were cancelled', async () => {
  const source = virtualClock();
  const clock = createTimerQueue(source);
  const fired: string[] = [];
  const plan = (name: string, ms: number) => clock.after(ms, () => fired.push(`${name} ${clock.now()}`));
  plan('b', 200);
  plan('a', 100);
  plan('c', 200);
  plan('cancelled', 50)();
  clock.after(300, () => cancelDue());
  const cancelDue = plan('cancelled when due', 300);
  await source.run();
  expect(fired).toEqual(['a 100', 'b 200', 'c 200']);
});
