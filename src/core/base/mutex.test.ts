import { setImmediate as nextTurn } from 'node:timers/promises';
import { Mutex } from './mutex.ts';

it('runs tasks in order and continues after a failure', async () => {
  const mutex = new Mutex();
  const order: number[] = [];
  const failing = mutex.run(async () => {
    await nextTurn();
    order.push(1);
    throw new Error('first');
  });
  void mutex.run(() => order.push(2));
  await mutex.idle();
  expect(order).toEqual([1, 2]);
  await expect(failing).rejects.toThrow('first');
});
